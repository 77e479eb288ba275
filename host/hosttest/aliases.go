// Package hosttest is kept only for compatibility. Package host/internal/base/hosttest documents its names.
package hosttest

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

type Answer = hosttest.Answer

func CPUTime() time.Duration { return hosttest.CPUTime() }

func Effects(t testing.TB) []byte {
	t.Helper()
	return hosttest.Effects(t)
}

func Op(letter byte, a string, n int64, b string) string { return hosttest.Op(letter, a, n, b) }

func Results(output []byte) (codes []int32) { return hosttest.Results(output) }

func Puppet(t testing.TB) []byte {
	t.Helper()
	return hosttest.Puppet(t)
}

func Shop(t testing.TB, discountOver string) []byte {
	t.Helper()
	return hosttest.Shop(t, discountOver)
}

func ShareCache(t testing.TB, data string) {
	t.Helper()
	hosttest.ShareCache(t, data)
}

func Root() string { return hosttest.Root() }

func Eventually(t testing.TB, within time.Duration, what string, ok func() bool) {
	t.Helper()
	hosttest.Eventually(t, within, what, ok)
}

func Install(t testing.TB, dir, job string, wasm []byte) {
	t.Helper()
	hosttest.Install(t, dir, job, wasm)
}

func Noop(t testing.TB) []byte {
	t.Helper()
	return hosttest.Noop(t)
}

func HTTP(t testing.TB) []byte {
	t.Helper()
	return hosttest.HTTP(t)
}

func Asking(times byte, head, header, body string) string {
	return hosttest.Asking(times, head, header, body)
}

func Answered(output []byte) (a Answer, ok bool) { return hosttest.Answered(output) }
