package compat_test

import (
	"crypto/sha256"
	"encoding/hex"
	"path/filepath"
	"strings"
	"testing"
)

// The tree's deploy works with the hosts of releases, and their deploy with the tree's host.
func TestDeployAcrossVersions(t *testing.T) {
	t.Parallel()
	const config = "[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n[admin]\nlisten = 'none'\n"
	for _, pair := range [][2]*version{{released, current}, {current, released}, {older, current}, {current, older}} {
		command, server := pair[0], pair[1]
		dir := newSite(t, config, map[string][]byte{"other": ping(t)}) // a host without a handler is not ready
		h := server.start(t, dir)
		writeFile(t, filepath.Join(dir, "ping.wasm"), ping(t))
		writeFile(t, filepath.Join(dir, "ping.toml"), "timeout = '7s'\n")
		writeFile(t, filepath.Join(dir, "bad.wasm"), "\x00asm\x01\x00\x00\x00")
		says := func(line string, status int, want string) {
			t.Helper()
			out := command.run(t, dir, strings.Fields(line)...)
			if out.status != status || !strings.Contains(out.stdout+out.stderr, want) {
				t.Errorf("the %s's %s on the %s's host gives %+v, want status %d and %q", command.name, line, server.name, out, status, want)
			}
		}
		sum := sha256.Sum256(ping(t))
		digest := hex.EncodeToString(sum[:])
		says("deploy ping.wasm", 0, "ping serves "+digest[:12]+"\n")
		says("deploy ping.wasm --json", 0, `"digest":"`+digest)
		says("deploy bad.wasm --job ping", 1, digest[:12]+" keeps serving")
		if server == older {
			says("deploy ping.wasm", 0, "the label and the settings are not sent")
			says("deploy bad.wasm --job ping --canary 10%", 1, "cannot run a canary")
			for _, name := range []string{"versions", "rollback", "remove", "canary"} {
				says(name+" ping", 1, "need a newer guesthand")
			}
		}
		h.stop(t)
	}
}
