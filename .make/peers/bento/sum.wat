;; host/command/internal/bench/handlers/sum.wat for Bento's processor `wasm`: it adds up the bytes of a message of at most 64 KiB.
(module
  ;; The result has the address in its upper half, and the length in its lower half.
  (import "bento_wasm" "v0_msg_as_bytes" (func $message (result i64)))
  (memory (export "memory") 2)
  ;; Bento asks for the place to which it copies the message.
  (func (export "malloc") (param i32) (result i32) (i32.const 65536))
  (func (export "process")
    (local $at i32) (local $end i32) (local $sum i64)
    (local.set $at (i32.const 65536))
    (local.set $end (i32.add (i32.const 65536) (i32.wrap_i64 (call $message))))
    (block $added
      (loop $four
        (br_if $added (i32.lt_u (i32.sub (local.get $end) (local.get $at)) (i32.const 4)))
        (local.set $sum (i64.add (local.get $sum) (i64.load8_u (local.get $at))))
        (local.set $sum (i64.add (local.get $sum) (i64.load8_u offset=1 (local.get $at))))
        (local.set $sum (i64.add (local.get $sum) (i64.load8_u offset=2 (local.get $at))))
        (local.set $sum (i64.add (local.get $sum) (i64.load8_u offset=3 (local.get $at))))
        (local.set $at (i32.add (local.get $at) (i32.const 4)))
        (br $four)))
    (block $ended
      (loop $one
        (br_if $ended (i32.ge_u (local.get $at) (local.get $end)))
        (local.set $sum (i64.add (local.get $sum) (i64.load8_u (local.get $at))))
        (local.set $at (i32.add (local.get $at) (i32.const 1)))
        (br $one)))
    (i64.store (i32.const 1024) (local.get $sum))))
