;; What emcc makes with ALLOW_MEMORY_GROWTH: a command that tells its host after it grew its memory.
(module
  (import "env" "emscripten_notify_memory_growth" (func $told (param i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 16) "grown\n")
  (func (export "_start")
    (drop (memory.grow (i32.const 4)))
    (call $told (i32.const 0))
    (i32.store (i32.const 0) (i32.const 16))
    (i32.store (i32.const 4) (i32.const 6))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))
