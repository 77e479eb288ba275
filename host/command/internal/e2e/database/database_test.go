package database_test

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// reconfigure replaces a text in the configuration.
func reconfigure(s *sitetest.Site, old, with string) {
	s.T.Helper()
	text, err := os.ReadFile(filepath.Join(s.Dir, "config.toml"))
	if err != nil || !strings.Contains(string(text), old) {
		s.T.Fatalf("no %q in the configuration: %v", old, err)
	}
	s.Write("config.toml", strings.Replace(string(text), old, with, 1))
}
