;; wasm-tools parse
;; The smallest component that has a result. It lowers its imports without their true types, which the host does not read.
(component
  (import "wasi:cli/stdout@0.2.0" (instance $stdout (export "get-stdout" (func (result u32)))))
  (import "wasi:io/streams@0.2.0" (instance $streams
    (export "[method]output-stream.blocking-write-and-flush" (func (param "a" u32) (param "b" u32) (param "c" u32) (param "d" u32)))))
  (core func $get (canon lower (func $stdout "get-stdout")))
  (core func $write (canon lower (func $streams "[method]output-stream.blocking-write-and-flush")))
  (core module $main
    (import "wasi" "get" (func $get (result i32)))
    (import "wasi" "write" (func $write (param i32 i32 i32 i32)))
    (memory 1)
    (data (i32.const 32) "flat")
    (func (export "run") (result i32)
      (call $write (call $get) (i32.const 32) (i32.const 4) (i32.const 0))
      (i32.load8_u (i32.const 0))))
  (core instance $main (instantiate $main (with "wasi" (instance (export "get" (func $get)) (export "write" (func $write))))))
  (func $run (result (result)) (canon lift (core func $main "run")))
  (instance $run (export "run" (func $run)))
  (export "wasi:cli/run@0.2.0" (instance $run)))
