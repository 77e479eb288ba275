;; As residue, with what memory and globals do not hold: a table that 't' changes, and an element
;; segment that 'e' drops.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "result_write" (func $result_write (param i32 i32) (result i32)))
  (memory (export "memory") 1)
  (type $number (func (result i32)))
  (table $t 4 8 funcref)
  (elem (i32.const 0) $one $one)
  (elem $later func $two)
  (func $one (result i32) (i32.const 1))
  (func $two (result i32) (i32.const 2))
  (func (export "handle") (result i64) (local $what i32)
    (drop (call $payload_read (i32.const 0) (i32.const 16) (i32.const 0)))
    (local.set $what (i32.load8_u (i32.const 0)))
    (if (i32.eq (local.get $what) (i32.const 116)) (then (table.set $t (i32.const 1) (ref.func $two)) (drop (table.grow $t (ref.func $two) (i32.const 2)))))
    (if (i32.eq (local.get $what) (i32.const 101)) (then (elem.drop $later)))
    (i32.store (i32.const 64) (call_indirect $t (type $number) (i32.const 1)))
    (i32.store (i32.const 68) (table.size $t))
    (if (i32.eq (local.get $what) (i32.const 114)) (then
      (table.init $t $later (i32.const 2) (i32.const 0) (i32.const 1))
      (i32.store (i32.const 72) (call_indirect $t (type $number) (i32.const 2)))))
    (drop (call $result_write (i32.const 64) (i32.const 12)))
    (i64.const 0)))
