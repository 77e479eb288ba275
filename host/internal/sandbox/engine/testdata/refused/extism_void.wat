;; The function that takes the messages returns nothing; the compiler's own export returns an i32.
(module
  (import "extism:host/env" "input_length" (func $input_length (result i64)))
  (memory (export "memory") 1)
  (func (export "process") (drop (call $input_length)))
  (func (export "emscripten_stack_get_current") (result i32) (i32.const 65536)))
