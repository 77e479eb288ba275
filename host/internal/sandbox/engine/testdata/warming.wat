;; A handler for samples. Byte 0 of its memory counts the runs, and byte 1 the calls of guesthand_settle.
;; The payload's first byte says what a run does:
;;   n returns both counters; r retries; t traps; l retries unless it is the first run; s sleeps for an hour; w for a second;
;;   u leaves something unfinished; z makes guesthand_settle trap; d draws 64 random bytes in the first run only;
;;   k returns the attribute that the rest of the payload names, as the first run has found it.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "payload_size" (func $payload_size (result i32)))
  (import "guesthand_v1" "attribute_read" (func $attribute_read (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "result_write" (func $result_write (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll_oneoff (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random_get (param i32 i32) (result i32)))
  (memory (export "memory") 1)
  (global $runs (mut i32) (i32.const 0))
  (data (i32.const 8) "not blank")

  (func $is (param $letter i32) (result i32) (i32.eq (i32.load8_u (i32.const 32)) (local.get $letter)))
  (func $first (result i32) (i32.eq (global.get $runs) (i32.const 1)))
  (func $sleep (param $ns i64)
    (i64.store (i32.const 584) (local.get $ns))
    (drop (call $poll_oneoff (i32.const 560) (i32.const 640) (i32.const 1) (i32.const 720))))

  (func (export "guesthand_unfinished") (result i32) (call $is (i32.const 0x75)))

  (func (export "guesthand_settle")
    (if (call $is (i32.const 0x7a)) (then (unreachable)))
    (i32.store8 (i32.const 1) (i32.add (i32.load8_u (i32.const 1)) (i32.const 1))))

  (func (export "handle") (result i64)
    (global.set $runs (i32.add (global.get $runs) (i32.const 1)))
    (i32.store8 (i32.const 0) (global.get $runs))
    (drop (call $payload_read (i32.const 32) (i32.const 32) (i32.const 0)))
    (if (call $is (i32.const 0x6e)) (then (drop (call $result_write (i32.const 0) (i32.const 2)))))
    (if (call $is (i32.const 0x72)) (then (return (i64.const 1))))
    (if (call $is (i32.const 0x74)) (then (unreachable)))
    (if (i32.and (call $is (i32.const 0x6c)) (i32.eqz (call $first))) (then (return (i64.const 1))))
    (if (call $is (i32.const 0x73)) (then (call $sleep (i64.const 3600000000000))))
    (if (call $is (i32.const 0x77)) (then (call $sleep (i64.const 1000000000))))
    (if (i32.and (call $is (i32.const 0x64)) (call $first)) (then (drop (call $random_get (i32.const 256) (i32.const 64)))))
    (if (call $is (i32.const 0x6b)) (then
      (if (call $first) (then
        (drop (call $attribute_read (i32.const 33) (i32.sub (call $payload_size) (i32.const 1)) (i32.const 128) (i32.const 64)))))
      (drop (call $result_write (i32.const 128) (i32.const 64)))))
    (i64.const 0)))
