;; A start in two parts. The first part reads the section "plan", whose first byte says what else it does:
;;   a  reads the attribute that the rest of the plan names      r  draws random numbers
;;   c  reads the clock      e  reads the environment            j  reads its arguments, which are the job's name
;;   l  writes to the log    f  looks at its folder              m  asks for ever more sections
;;   t  traps                o  loops
;; The second part adds the setting "own". A message gets 64 bytes of each part, and how often the second has run.
(module
  (import "guesthand_v1" "attribute_read" (func $attribute (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "result_write" (func $result (param i32 i32) (result i32)))
  (import "guesthand_v1" "log_write" (func $log (param i32 i32 i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "environ_get" (func $environ (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "args_get" (func $args (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_prestat_get" (func $prestat (param i32 i32) (result i32)))
  (memory (export "memory") 1)
  (global $starts (mut i32) (i32.const 48))
  (data (i32.const 0) "section.plan")
  (data (i32.const 16) "start.shared")
  (data (i32.const 32) "config.own")
  (data (i32.const 48) "section.0000")
  (data (i32.const 64) "original")
  (func $plans (param $letter i32) (result i32) (i32.eq (i32.load8_u (i32.const 256)) (local.get $letter)))
  (func (export "_initialize") (local $n i32)
    (local.set $n (call $attribute (i32.const 0) (i32.const 12) (i32.const 256) (i32.const 512)))
    (if (call $plans (i32.const 97)) (then
      (drop (call $attribute (i32.const 257) (i32.sub (local.get $n) (i32.const 1)) (i32.const 1024) (i32.const 64)))))
    (if (call $plans (i32.const 114)) (then (drop (call $random (i32.const 1024) (i32.const 16)))))
    (if (call $plans (i32.const 99)) (then (drop (call $clock (i32.const 0) (i64.const 0) (i32.const 1024)))))
    (if (call $plans (i32.const 101)) (then (drop (call $environ (i32.const 2048) (i32.const 1024)))))
    (if (call $plans (i32.const 106)) (then (drop (call $args (i32.const 2048) (i32.const 1024)))))
    (if (call $plans (i32.const 108)) (then (call $log (i32.const 4) (i32.const 64) (i32.const 8))))
    (if (call $plans (i32.const 102)) (then (drop (call $prestat (i32.const 3) (i32.const 2048)))))
    (if (call $plans (i32.const 109)) (then (loop $more
      (i32.store (i32.const 56) (local.tee $n (i32.add (local.get $n) (i32.const 1))))
      (drop (call $attribute (i32.const 48) (i32.const 12) (i32.const 0) (i32.const 0)))
      (br_if $more (i32.lt_u (local.get $n) (i32.const 5000))))))
    (if (call $plans (i32.const 116)) (then unreachable))
    (if (call $plans (i32.const 111)) (then (loop $again (br $again))))
    (if (i32.lt_s (call $attribute (i32.const 16) (i32.const 12) (i32.const 0) (i32.const 0)) (i32.const 0)) (then (call $own))))
  (func $own (export "guesthand_start")
    (global.set $starts (i32.add (global.get $starts) (i32.const 1)))
    (drop (call $attribute (i32.const 32) (i32.const 10) (i32.const 1088) (i32.const 64))))
  (func (export "handle") (result i64)
    (i32.store8 (i32.const 1152) (global.get $starts))
    (drop (call $result (i32.const 1024) (i32.const 129)))
    (i64.const 0)))
