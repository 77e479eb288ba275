;; wat2wasm --enable-exceptions
(module
  (tag $oops)
  (memory (export "memory") 1)
  (func (export "handle") (result i64) (throw $oops)))
