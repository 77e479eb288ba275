;; A table that only call_indirect uses, so that it can be filled lazily. Entries 0 and 6 to 63 are empty, and entry 5
;; has another type.
(module
  (type $unary (func (param i32) (result i32)))
  (import "env" "twice" (func $twice (type $unary)))
  (table 64 funcref)
  (elem (i32.const 1) $twice $next $square $next $nothing)
  (func $next (type $unary) (i32.add (local.get 0) (i32.const 1)))
  (func $square (type $unary) (i32.mul (local.get 0) (local.get 0)))
  (func $nothing)
  (func (export "call") (param $entry i32) (param $x i32) (result i32)
    (call_indirect (type $unary) (local.get $x) (local.get $entry))))
