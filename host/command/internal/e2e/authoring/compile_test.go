package authoring_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// tooMuch returns a module of a few kilobytes that takes the compiler minutes, because it needs a new value for
// each of many locals after each of many ifs. The number of ifs makes the module unique.
func tooMuch(ifs int) []byte {
	const locals = 10_000
	number := func(n int) []byte { return binary.AppendUvarint(nil, uint64(n)) }
	sized := func(b []byte) []byte { return append(number(len(b)), b...) }
	code := slices.Concat([]byte{1}, number(locals), []byte{0x7e}, bytes.Repeat([]byte{0x41, 0, 0x04, 0x40, 0x0b}, ifs))
	for i := range locals {
		code = slices.Concat(code, []byte{0x20}, number(i), []byte{0x1a})
	}
	code = append(code, 0x42, 0, 0x0b)
	return slices.Concat([]byte("\x00asm\x01\x00\x00\x00"), []byte{1, 5, 1, 0x60, 0, 1, 0x7e}, []byte{3, 2, 1, 0}, []byte{5, 3, 1, 0, 1},
		[]byte{7, 19, 2, 6}, []byte("memory\x02\x00\x06handle\x00\x00"), []byte{10}, sized(append([]byte{1}, sized(code)...)))
}

// If a module cannot be compiled, the host still serves the others, and stops at once when asked.
func TestModulesThatTakeTooMuch(t *testing.T) {
	// Not in parallel: compiler processes have a low priority, and would starve beside the other tests.
	s := sitetest.New(t, sitetest.PlainConfig+"[limits]\ncompile_memory = \"256MiB\"\noptimize = false\n"+ // or each is tried twice
		"[handlers.small]\ncompile_time = \"300ms\"\ncompile_memory = \"1GiB\"\noptimize = true\n")
	s.ExpectError("reload: could not apply a change", "plugin refused")
	for i := range 4 {
		hosttest.Install(t, s.Plugin(""), fmt.Sprint("bomb", i), tooMuch(4000+i))
	}
	p := s.Start()
	hosttest.Install(t, s.Plugin(""), "noop", hosttest.Noop(t))
	s.Must("send", "q", "noop", "--payload", "x", "--wait")
	hosttest.Install(t, s.Plugin(""), "small", tooMuch(4999))
	p.WaitFor("compiling it takes more than 300ms of processor time")
	p.Signal(syscall.SIGHUP)
	p.WaitFor(`"msg":"reloaded"`)
	s.Must("send", "q", "noop", "--payload", "x", "--wait")
	p.Stop()
	if lines := p.Find(1, `"job":"bomb3"`); len(lines) > 0 && !strings.Contains(lines[0], "compiling it takes more than") {
		t.Errorf("the host logged %s", lines[0])
	}
}
