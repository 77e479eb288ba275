;; What is not linked in.
(module
  (import "env" "console_log" (func (param i32)))
  (memory (export "memory") 1)
  (func (export "handle") (result i64) (i64.const 0)))
