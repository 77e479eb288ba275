;; A plug-in built as a program: run works only once _start has set the runtime up.
(module
  (import "extism:host/env" "input_length" (func $input_length (result i64)))
  (memory (export "memory") 1)
  (global $ready (mut i32) (i32.const 0))
  (func (export "_start") (global.set $ready (i32.const 1)))
  (func (export "run") (result i32)
    (if (i32.eqz (global.get $ready)) (then unreachable))
    (i32.wrap_i64 (call $input_length))))
