;; The payload is a head. It is used for 20 requests, one after the other, whose results are ignored.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "http_send" (func $http_send (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "handle") (result i64)
    (local $head i32) (local $n i32)
    (local.set $head (call $payload_read (i32.const 0) (i32.const 1024) (i32.const 0)))
    (loop $again
      (drop (call $http_send (i32.const 0) (local.get $head) (i32.const 0) (i32.const 0)))
      (br_if $again (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 20))))
    (i64.const 0)))
