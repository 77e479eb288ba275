;; wat2wasm --debug-names
;; memory.copy and memory.fill, over five megabytes. They work in portions of one megabyte.
(module
  (memory (export "memory") 80)
  (func (export "fill") (param i32 i32 i32) (memory.fill (local.get 0) (local.get 1) (local.get 2)))
  (func (export "copy") (param i32 i32 i32) (memory.copy (local.get 0) (local.get 1) (local.get 2)))
  ;; Fills the memory with bytes that do not repeat within a short distance.
  (func (export "scatter") (local i32)
    (loop $next
      (i32.store (local.get 0) (i32.mul (i32.add (local.get 0) (i32.const 12345)) (i32.const 0x9e3779b1)))
      (br_if $next (i32.lt_u (local.tee 0 (i32.add (local.get 0) (i32.const 4))) (i32.const 5242880))))))
