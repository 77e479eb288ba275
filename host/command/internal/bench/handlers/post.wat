;; The handler of `guesthand bench --wait`: it posts its payload, of at most 64 KiB, to the URL in its
;; configuration, and succeeds if the server answers with a status below 300.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param $dst i32) (param $len i32) (param $offset i32) (result i32)))
  (import "guesthand_v1" "attribute_read" (func $attribute_read (param $name i32) (param $name_len i32) (param $dst i32) (param $len i32) (result i32)))
  (import "guesthand_v1" "http_send" (func $http_send (param $head i32) (param $head_len i32) (param $body i32) (param $body_len i32) (result i32)))
  (memory (export "memory") 2)
  (data (i32.const 0) "config.url")
  (data (i32.const 1024) "POST ")
  (func (export "handle") (result i64)
    (local $status i32)
    (local.set $status (call $http_send
      (i32.const 1024)
      (i32.add (i32.const 5) (call $attribute_read (i32.const 0) (i32.const 10) (i32.const 1029) (i32.const 1024)))
      (i32.const 65536)
      (call $payload_read (i32.const 65536) (i32.const 65536) (i32.const 0))))
    (i64.extend_i32_u (i32.or
      (i32.lt_s (local.get $status) (i32.const 200))
      (i32.ge_s (local.get $status) (i32.const 300))))))
