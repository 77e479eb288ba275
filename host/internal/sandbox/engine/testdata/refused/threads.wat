;; wat2wasm --enable-threads
(module
  (memory (export "memory") 1 2 shared)
  (func (export "handle") (result i64) (i64.const 0)))
