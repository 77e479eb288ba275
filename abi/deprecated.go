package abi

import (
	"math"
	"time"
)

// EncodeNative returns the number that a native module returns for an outcome. It rounds the delay up to whole
// milliseconds. Kinds without a delay ignore it.
//
// Deprecated: The SDKs in abi/guest encode outcomes, and ABI.md has the layout.
func EncodeNative(k Kind, delay time.Duration) int64 {
	return encode(k, delay, time.Millisecond, math.MaxInt64>>8)
}

// EncodeExit returns a command's exit code for an outcome. It rounds the delay up to whole seconds, and cuts it to
// 16777215 s, the most that an exit code can hold.
//
// Deprecated: The SDKs in abi/guest encode outcomes, and ABI.md has the layout.
func EncodeExit(k Kind, delay time.Duration) uint32 {
	return uint32(encode(k, delay, time.Second, 1<<24-1))
}

var codes = map[Kind]Code{
	Success: CodeSuccess, Retry: CodeRetry, RetryAfter: CodeRetryAfter, Delay: CodeDelay,
	Permanent: CodePermanent, Reject: CodeReject, Pause: CodePause,
}

func encode(k Kind, delay, unit time.Duration, mostUnits int64) int64 {
	code, ok := codes[k]
	if !ok {
		code = CodeRetry
	}
	if _, delayed := kindOf(code); !delayed || delay <= 0 {
		return int64(code)
	}
	units := int64((delay-1)/unit) + 1
	return int64(code) | min(units, mostUnits)<<8
}
