;; A worker instance that does what it is told. Each call without a message logs its phase and the attribute worker.ahead.
;;
;; The setting "start" is t for a start that traps.
;; The payload's first byte says what the next idle phase does, before it waits for descriptor 3:
;;   t traps; d never returns; p begins a POST; g begins a GET; s sends a message; r reports a refusal;
;;   h has a timer of 100 ms from then on; x never returns from the stop phase; m sends remaining() and payload_size().
;; The second byte says what the message does:
;;   t traps; l sleeps for ever; g grows the memory by 15 pages; f reports a fatal refusal; b does so for background work;
;;   p reports progress; q does so for background work; w sleeps for a second; v for a millisecond.
;; The result is the number of messages that the instance has had, as a digit, and then the phase.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "payload_size" (func $payload_size (result i32)))
  (import "guesthand_v1" "attribute_read" (func $attribute_read (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "result_write" (func $result_write (param i32 i32) (result i32)))
  (import "guesthand_v1" "log_write" (func $log_write (param i32 i32 i32)))
  (import "guesthand_v1" "remaining" (func $remaining (result i64)))
  (import "guesthand_v1" "call_start" (func $call_start (param i32 i32 i32 i32 i32 i32 i64) (result i32)))
  (import "guesthand_v1" "http_start" (func $http_start (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "message_send" (func $message_send (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll_oneoff (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "worker.ahead")
  (data (i32.const 16) "config.start")
  (data (i32.const 32) "POST https://a.example/")
  (data (i32.const 64) "GET https://a.example/")
  (data (i32.const 96) "run_refused")
  (data (i32.const 112) "fatal")
  (data (i32.const 128) "run_side")
  (data (i32.const 144) "background")
  (data (i32.const 160) "run_progress")
  (data (i32.const 176) "q j")
  ;; 200: the payload; 256: the phase; 320: a message of background work; 512 and 560: subscriptions; 640: events
  (global $runs (mut i32) (i32.const 0))
  (global $next (mut i32) (i32.const 0))

  (func $phase (result i32) (call $attribute_read (i32.const 0) (i32.const 6) (i32.const 256) (i32.const 16)))
  (func $refuse
    (drop (call $call_start (i32.const 96) (i32.const 11) (i32.const 112) (i32.const 5) (i32.const 112) (i32.const 5) (i64.const 0))))
  (func $aside
    (drop (call $call_start (i32.const 128) (i32.const 8) (i32.const 144) (i32.const 10) (i32.const 0) (i32.const 0) (i64.const 0))))
  (func $progress
    (drop (call $call_start (i32.const 160) (i32.const 12) (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 6) (i64.const 0))))
  (func $sleep (call $pause (i64.const 3600000000000000)))
  (func $pause (param $ns i64)
    (i64.store (i32.const 584) (local.get $ns))
    (drop (call $poll_oneoff (i32.const 560) (i32.const 640) (i32.const 1) (i32.const 720))))
  ;; $await returns when descriptor 3 is readable. With two subscriptions, the second is the timer.
  (func $await (param $subscriptions i32)
    (i32.store8 (i32.const 520) (i32.const 1))
    (i32.store (i32.const 528) (i32.const 3))
    (i64.store (i32.const 584) (i64.const 100000000))
    (loop $again
      (drop (call $poll_oneoff (i32.const 512) (i32.const 640) (local.get $subscriptions) (i32.const 720)))
      (br_if $again (i32.eqz (i32.load8_u (i32.const 650))))))

  (func (export "_initialize") (drop (call $phase)))

  (func (export "guesthand_background") (local $n i32) (local $do i32)
    (local.set $n (call $phase))
    (i32.store8 offset=256 (local.get $n) (i32.const 32))
    (call $log_write (i32.const 0) (i32.const 256) (i32.add (i32.add (local.get $n) (i32.const 1))
      (call $attribute_read (i32.const 0) (i32.const 12) (i32.add (local.get $n) (i32.const 257)) (i32.const 16))))
    (local.set $do (global.get $next))
    (if (i32.eq (local.get $n) (i32.const 5)) (then ;; start
      (drop (call $attribute_read (i32.const 16) (i32.const 12) (i32.const 200) (i32.const 1)))
      (if (i32.eq (i32.load8_u (i32.const 200)) (i32.const 0x74)) (then (unreachable)))
      (return)))
    (if (i32.eq (i32.load8_u (i32.const 256)) (i32.const 0x73)) (then ;; stop
      (if (i32.eq (local.get $do) (i32.const 0x78)) (then (call $sleep)))
      (return)))
    (if (i32.eq (local.get $do) (i32.const 0x68)) (then (return (call $await (i32.const 2)))))
    (if (i32.ne (local.get $do) (i32.const 0x78)) (then (global.set $next (i32.const 0))))
    (if (i32.eq (local.get $do) (i32.const 0x74)) (then (unreachable)))
    (if (i32.eq (local.get $do) (i32.const 0x64)) (then (call $sleep)))
    (if (i32.eq (local.get $do) (i32.const 0x70)) (then (drop (call $http_start (i32.const 32) (i32.const 23) (i32.const 0) (i32.const 0)))))
    (if (i32.eq (local.get $do) (i32.const 0x67)) (then (drop (call $http_start (i32.const 64) (i32.const 22) (i32.const 0) (i32.const 0)))))
    (if (i32.eq (local.get $do) (i32.const 0x72)) (then (call $refuse) (call $refuse)))
    (if (i32.eq (local.get $do) (i32.const 0x73)) (then (drop (call $message_send (i32.const 176) (i32.const 3) (i32.const 0) (i32.const 6)))))
    (if (i32.eq (local.get $do) (i32.const 0x6d)) (then
      (i64.store (i32.const 320) (call $remaining))
      (i32.store (i32.const 328) (call $payload_size))
      (drop (call $message_send (i32.const 176) (i32.const 3) (i32.const 320) (i32.const 12)))))
    (call $await (i32.const 1)))

  (func (export "handle") (result i64) (local $do i32)
    (i32.store (i32.const 200) (i32.const 0))
    (drop (call $payload_read (i32.const 200) (i32.const 2) (i32.const 0)))
    (global.set $next (i32.load8_u (i32.const 200)))
    (local.set $do (i32.load8_u (i32.const 201)))
    (global.set $runs (i32.add (global.get $runs) (i32.const 1)))
    (i32.store8 (i32.const 255) (i32.add (global.get $runs) (i32.const 48)))
    (drop (call $result_write (i32.const 255) (i32.add (call $phase) (i32.const 1))))
    (if (i32.eq (local.get $do) (i32.const 0x74)) (then (unreachable)))
    (if (i32.eq (local.get $do) (i32.const 0x6c)) (then (call $sleep)))
    (if (i32.eq (local.get $do) (i32.const 0x67)) (then (drop (memory.grow (i32.const 15)))))
    (if (i32.eq (local.get $do) (i32.const 0x66)) (then (call $refuse)))
    (if (i32.eq (local.get $do) (i32.const 0x62)) (then (call $aside) (call $refuse)))
    (if (i32.eq (local.get $do) (i32.const 0x70)) (then (call $progress)))
    (if (i32.eq (local.get $do) (i32.const 0x77)) (then (call $pause (i64.const 1000000000))))
    (if (i32.eq (local.get $do) (i32.const 0x76)) (then (call $pause (i64.const 1000000))))
    (if (i32.eq (local.get $do) (i32.const 0x71)) (then (call $aside) (call $progress)))
    (i64.const 0)))
