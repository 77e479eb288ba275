package engine_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestLogOfAStart(t *testing.T) {
	const line = "the key is hunter2"
	for name, end := range map[string][]byte{"a start that succeeds": nil, "a start that traps": {opUnreachable}} {
		logs := function(nil, []byte{opI32Const, 0, opI32Const, 0, opI32Const, byte(len(line)), opCall, 0}, end)
		wasm := assemble(section(1, signature(nil, []byte{typeI64}), signature(nil, nil), signature(many(3, typeI32), nil)),
			section(2, imported("guesthand_v1", "log_write", 2)), section(3, []byte{0}, []byte{1}), section(5, []byte{0, 1}),
			section(7, exported("memory", 2, 0), exported("handle", 0, 1), exported("_initialize", 0, 2)),
			section(10, function(nil, []byte{opI64Const, 0}), logs),
			section(11, append([]byte{0, opI32Const, 0, opEnd}, counted([]byte(line))...)))
		cfg, log := engine.Config{Secrets: map[string]string{"KEY": "hunter2"}}, engine.StartLog{Size: 4096}
		cfg.StartLog = &log
		err := load(t, newEngine(t, engine.Options{}), wasm, cfg).Start(t.Context())
		if (err != nil) != (end != nil) || strings.Count(log.Text, "INFO the key is [secret.KEY]") != 1 {
			t.Errorf("%s: Start() = %v with the log %q, want the masked line once", name, err, log.Text)
		}
	}
}
