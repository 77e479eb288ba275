;; Never ends. The first byte of the payload says how it misbehaves when the host then asks for its stack:
;; l loops, c calls the host, g asks for too much memory. Anything else only describes a call.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "log_write" (func $log_write (param i32 i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 16) "total\09job.js\091\092\0a\00")
  (func $is (param $letter i32) (result i32)
    (i32.eq (i32.load8_u (i32.const 0)) (local.get $letter)))
  (func (export "handle") (result i64)
    (drop (call $payload_read (i32.const 0) (i32.const 1) (i32.const 0)))
    (loop $again (br $again))
    (i64.const 0))
  (func (export "guesthand_stack") (result i32)
    (if (call $is (i32.const 108)) (then (loop $again (br $again))))
    (if (call $is (i32.const 99)) (then (call $log_write (i32.const 0) (i32.const 16) (i32.const 5))))
    (if (call $is (i32.const 103)) (then (drop (memory.grow (i32.const 60000)))))
    (i32.const 16)))
