;; One function that takes the messages, beside what compilers export of the same type. As in Go, main and
;; the function reach the host through a table.
(module
  (import "extism:host/env" "input_length" (func $input_length (result i64)))
  (import "extism:host/env" "http_status_code" (func $status (result i32)))
  (memory (export "memory") 1)
  (table 1 funcref)
  (elem (i32.const 0) $work)
  (func $work (result i32) (i32.wrap_i64 (call $input_length)))
  (func (export "_start"))
  (func (export "__main_void") (result i32) (call_indirect (result i32) (i32.const 0)))
  (func (export "asyncify_get_state") (result i32) (i32.const 0))
  (func $save (export "stackSave") (result i32) (i32.const 0))
  (func (export "new_helper") (result i32) (call $save))
  (export "http_status_code" (func $status))
  (func (export "run_test") (result i32) (call_indirect (result i32) (i32.const 0))))
