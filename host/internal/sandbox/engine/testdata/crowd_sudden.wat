;; Without a payload it does nothing. Otherwise it writes to 16 MiB of its image, and sleeps for ever. A payload
;; of two bytes makes it trap instead of sleeping.
(module
  (import "guesthand_v1" "payload_size" (func $payload_size (result i32)))
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 257)
  (func (export "handle") (result i64)
    (if (i32.eqz (call $payload_size)) (then (return (i64.const 0))))
    (call $sleep (i64.const 50000000))
    (memory.fill (i32.const 65536) (i32.const 1) (i32.const 16777216))
    (if (i32.eq (call $payload_size) (i32.const 2)) (then (unreachable)))
    (loop $again (call $sleep (i64.const 500000000)) (br $again))
    (i64.const 0))
  (func $sleep (param $nanoseconds i64)
    (i32.store (i32.const 16) (i32.const 1))
    (i64.store (i32.const 24) (local.get $nanoseconds))
    (drop (call $poll (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 128)))))
