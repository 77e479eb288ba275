;; The handler of `guesthand bench`: it reads its payload, 64 KiB at a time, adds up the bytes and
;; keeps the sum in memory, as a C compiler writes it.
;;
;;   static unsigned char buffer[65536];
;;   static unsigned long long sum;
;;   long long handle(void) {
;;     unsigned long long s = 0;
;;     for (int n = 65536, from = 0; n == 65536 && (n = payload_read(buffer, n, from)) > 0; from += n)
;;       for (int i = 0; i < n; i++) s += buffer[i];
;;     sum = s;
;;     return 0;
;;   }
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param $dst i32) (param $len i32) (param $offset i32) (result i32)))
  (memory (export "memory") 2)
  (func (export "handle") (result i64)
    (local $n i32) (local $from i32) (local $at i32) (local $end i32) (local $sum i64)
    (block $read
      (loop $more
        (br_if $read (i32.le_s
          (local.tee $n (call $payload_read (i32.const 65536) (i32.const 65536) (local.get $from)))
          (i32.const 0)))
        (local.set $from (i32.add (local.get $from) (local.get $n)))
        (local.set $at (i32.const 65536))
        (local.set $end (i32.add (i32.const 65536) (local.get $n)))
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
        ;; A short read was the last one.
        (br_if $more (i32.eq (local.get $n) (i32.const 65536)))))
    (i64.store (i32.const 1024) (local.get $sum))
    (i64.const 0)))
