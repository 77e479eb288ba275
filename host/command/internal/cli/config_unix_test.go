//go:build unix

package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
)

// In a folder such as /tmp, a configuration counts only if no other user can have written it.
func TestFindIgnoresPlantedFile(t *testing.T) {
	shared := t.TempDir()
	file, project := filepath.Join(shared, "config.toml"), filepath.Join(shared, "project")
	if err := errors.Join(os.WriteFile(file, []byte("[brokers.b]"), 0o600), os.Mkdir(project, 0o700), os.Chmod(shared, 0o777)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(project)
	t.Setenv(config.EnvFile, "")
	if got, err := new(cli.Globals).FindOwn(); err != nil {
		t.Errorf("FindOwn() = %q, %v, want the user's own file", got, err)
	}
	if err := os.Chmod(file, 0o666); err != nil {
		t.Fatal(err)
	}
	if got, err := new(cli.Globals).FindOwn(); !errors.Is(err, config.ErrNoFile) {
		t.Errorf("FindOwn() = %q, %v, want no file", got, err)
	}
}
