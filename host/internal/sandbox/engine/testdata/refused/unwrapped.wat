;; What wasm-tools component embed writes, before wasm-tools component new has wrapped it.
(module
  (memory (export "cm32p2_memory") 1)
  (func (export "cm32p2|wasi:cli/run@0.2|run") (result i32) (i32.const 0)))
