;; The payload is a head. It is used to start requests until http_start refuses one, and they stay open.
;; The result has 4 bytes each: how many were started, the error, and what http_wait returned for the last
;; request of the message before.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "result_write" (func $result_write (param i32 i32) (result i32)))
  (import "guesthand_v1" "http_start" (func $http_start (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "http_wait" (func $http_wait (param i32) (result i32)))
  (memory (export "memory") 1)
  (global $before (mut i32) (i32.const 0))
  (func (export "handle") (result i64)
    (local $head i32) (local $last i32) (local $id i32)
    (local.set $head (call $payload_read (i32.const 1024) (i32.const 1024) (i32.const 0)))
    (loop $again
      (local.set $id (call $http_start (i32.const 1024) (local.get $head) (i32.const 0) (i32.const 0)))
      (if (i32.gt_s (local.get $id) (i32.const 0))
        (then
          (local.set $last (local.get $id))
          (i32.store (i32.const 0) (i32.add (i32.load (i32.const 0)) (i32.const 1)))
          (br $again))))
    (i32.store (i32.const 4) (local.get $id))
    (i32.store (i32.const 8) (call $http_wait (global.get $before)))
    (global.set $before (local.get $last))
    (drop (call $result_write (i32.const 0) (i32.const 12)))
    (i32.store (i32.const 0) (i32.const 0))
    (i64.const 0)))
