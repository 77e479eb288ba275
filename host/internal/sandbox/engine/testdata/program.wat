;; A program that also exports a function and calls nothing of Extism's: messages run main, which does
;; nothing, unless the configuration names the function.
(module
  (import "guesthand_v1" "payload_size" (func $payload_size (result i32)))
  (memory (export "memory") 1)
  (func (export "_start"))
  (func (export "asyncify_get_state") (result i32) (i32.const 0))
  (func (export "run_test") (result i32) (call $payload_size)))
