;; Imports one of each kind.
(module
  (import "js" "pair" (func $pair (result i32 i64)))
  (import "js" "memory" (memory 1 4))
  (import "js" "table" (table 2 funcref))
  (import "js" "base" (global $base i32))
  (global (export "copy") i32 (global.get $base))
  (elem (i32.const 0) func $add)
  (data (i32.const 1) "\07")
  (func $add (param i32 i32) (result i32) (i32.add (local.get 0) (global.get $base)))
  (func $start (i32.store8 (i32.const 0) (global.get $base)))
  (start $start)
  (func (export "pair") (result i32 i64) (call $pair))
  (func (export "sum") (result i32) (i32x4.extract_lane 0 (i32x4.add (v128.load (i32.const 0)) (v128.load (i32.const 0))))))
