;; A TinyGo program: the work is in _start, and only the compiler's own export returns an i32.
(module
  (import "extism:host/env" "input_length" (func $input_length (result i64)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1)
  (func (export "_start") (drop (call $input_length)) (call $exit (i32.const 12)))
  (func (export "capitalize") (param i64) (result i64) (call $input_length))
  (func (export "asyncify_get_state") (result i32) (i32.const 0)))
