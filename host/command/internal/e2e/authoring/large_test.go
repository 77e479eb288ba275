package authoring_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func TestFilesThatAreTooLarge(t *testing.T) {
	t.Parallel()
	for file, commands := range map[string][]string{
		"plugins/p.wasm":                 {"inspect", "invoke", "test", "deploy"},
		"plugins/p.toml":                 {"invoke"},
		"plugins/payloads/a.txt":         {"test"},
		"plugins/payloads/expected.json": {"test"},
	} {
		s := sitetest.New(t, "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n")
		s.Puppet("p")
		if err := os.Mkdir(filepath.Join(s.Dir, "plugins/payloads"), 0o700); err != nil {
			t.Fatal(err)
		}
		s.Write("plugins/payloads/a.txt", "")
		s.Write(file, "")
		if err := os.Truncate(filepath.Join(s.Dir, file), 2<<30); err != nil {
			t.Fatal(err)
		}
		for _, command := range commands {
			_, said, status := s.Do(command, "plugins/p.wasm")
			if status != 2 || !strings.Contains(said, file+" is too large") {
				t.Errorf("%s with 2 GiB in %s: status %d, %s; want 2 and the limit", command, file, status, said)
			}
		}
	}
}
