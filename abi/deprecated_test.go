package abi

import (
	"math"
	"testing"
	"time"
)

func TestEncode(t *testing.T) {
	for _, tt := range []struct {
		kind   Kind
		delay  time.Duration
		native int64
		exit   uint32
	}{
		{Success, 0, 0, 0},
		{Retry, time.Second, 1, 1},
		{RetryAfter, 30 * time.Second, 7680010, 7690},
		{RetryAfter, -time.Second, 10, 10},
		{Delay, time.Second + 1, 1001<<8 | 11, 2<<8 | 11},
		{Permanent, time.Second, 12, 12},
		{Reject, 0, 13, 13},
		{Pause, math.MaxInt64, 9223372036855<<8 | 14, (1<<24-1)<<8 | 14},
		{0, time.Second, 1, 1},
	} {
		native, exit := EncodeNative(tt.kind, tt.delay), EncodeExit(tt.kind, tt.delay)
		if native != tt.native || exit != tt.exit {
			t.Errorf("%s after %s: %d and %d, want %d and %d", tt.kind, tt.delay, native, exit, tt.native, tt.exit)
		}
	}
}
