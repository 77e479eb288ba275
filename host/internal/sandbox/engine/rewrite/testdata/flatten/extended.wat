;; wat2wasm --enable-extended-const
;; Extended constants in each place that can have a constant.
(module
  (memory (export "memory") 1)
  (table 4 funcref)
  (global $narrow i32 (i32.add (i32.const 0x7fffffff) (i32.mul (i32.const 2) (i32.const 3))))
  (global $wide (mut i64) (i64.sub (i64.mul (i64.const 0x100000000) (i64.const 3)) (i64.const 1)))
  (data (i32.sub (i32.const 24) (i32.const 8)) "\2a")
  (data "\01")
  (elem (i32.add (i32.const 1) (i32.const 2)) $seven)
  (func $seven (result i32) (i32.const 7))
  (func (export "values") (result i32 i64 i32 i32)
    (global.get $narrow) (global.get $wide) (i32.load8_u (i32.const 16)) (call_indirect (result i32) (i32.const 3))))
