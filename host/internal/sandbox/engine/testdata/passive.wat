;; A passive data segment, which only an instance that was started has whole: 'd' drops it.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "result_write" (func $result_write (param i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data $later "later")
  (func (export "handle") (result i64)
    (drop (call $payload_read (i32.const 0) (i32.const 1) (i32.const 0)))
    (memory.init $later (i32.const 64) (i32.const 0) (i32.const 5))
    (drop (call $result_write (i32.const 64) (i32.const 5)))
    (if (i32.eq (i32.load8_u (i32.const 0)) (i32.const 100)) (then (data.drop $later)))
    (i64.const 0)))
