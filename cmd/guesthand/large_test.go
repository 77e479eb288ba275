package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFilesThatAreTooLarge(t *testing.T) {
	t.Parallel()
	for file, commands := range map[string][]string{
		"plugins/p.wasm":                 {"inspect", "invoke", "test", "deploy"},
		"plugins/p.toml":                 {"invoke"},
		"plugins/payloads/a.txt":         {"test"},
		"plugins/payloads/expected.json": {"test"},
	} {
		s := newSite(t, "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n")
		s.puppet("p")
		if err := os.Mkdir(filepath.Join(s.dir, "plugins/payloads"), 0o700); err != nil {
			t.Fatal(err)
		}
		s.write("plugins/payloads/a.txt", "")
		s.write(file, "")
		if err := os.Truncate(filepath.Join(s.dir, file), 2<<30); err != nil {
			t.Fatal(err)
		}
		for _, command := range commands {
			_, said, status := s.do(command, "plugins/p.wasm")
			if status != 2 || !strings.Contains(said, file+" is too large") {
				t.Errorf("%s with 2 GiB in %s: status %d, %s; want 2 and the limit", command, file, status, said)
			}
		}
	}
}
