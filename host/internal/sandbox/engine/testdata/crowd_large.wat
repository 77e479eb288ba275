;; Like crowd, but the memory has all of its 16 MiB from the start.
(module
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 257)
  (func (export "handle") (result i64)
    (memory.fill (i32.const 65536) (i32.const 1) (i32.const 16777216))
    (i32.store (i32.const 16) (i32.const 1))
    (i64.store (i32.const 24) (i64.const 50000000))
    (drop (call $poll (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 128)))
    (i64.const 0)))
