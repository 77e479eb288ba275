package engine

import (
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

func TestDeclarationsAreBounded(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	declare := func(name, value string) bool {
		return r.host(callStart, "run_declare", name, value, 0) != abi.ErrMalformed
	}
	checktest.Same(t, "whether a long value is accepted", declare("long", strings.Repeat("x", maxDeclared+1)), false)
	for i := range maxDeclarations + 1 {
		checktest.Same(t, "whether name "+strconv.Itoa(i)+" is accepted", declare(strconv.Itoa(i), "first"), i < maxDeclarations)
	}
	declare("0", "second")
	checktest.Same(t, "Declared() of a name that was declared twice", r.run.m.Declared("0"), "second")
}
