;; Reads the clock while starting.
(module
  (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
  (memory (export "memory") 1)
  (func (export "_initialize") (drop (call $clock (i32.const 0) (i64.const 0) (i32.const 0))))
  (func (export "handle") (result i64) (i64.const 0)))
