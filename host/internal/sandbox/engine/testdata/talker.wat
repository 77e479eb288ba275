;; Logs the first 1,024 bytes of its payload, in four lines of the level info.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "log_write" (func $log_write (param i32 i32 i32)))
  (memory (export "memory") 2)
  (func (export "handle") (result i64)
    (drop (call $payload_read (i32.const 0) (i32.const 65536) (i32.const 0)))
    (call $log_write (i32.const 0) (i32.const 0) (i32.const 256))
    (call $log_write (i32.const 0) (i32.const 256) (i32.const 256))
    (call $log_write (i32.const 0) (i32.const 512) (i32.const 256))
    (call $log_write (i32.const 0) (i32.const 768) (i32.const 256))
    (i64.const 0)))
