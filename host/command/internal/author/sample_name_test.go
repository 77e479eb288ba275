package author

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

// The check comes before the run, whose effects would be in vain if its sample could not be written.
func TestSaveRefusesANameThatTheDiskRefuses(t *testing.T) {
	err := sampleSaver{dir: t.TempDir(), name: strings.Repeat("n", 300)}.check()
	if _, ok := errors.AsType[*fs.PathError](err); !ok {
		t.Errorf("check() of a name of 300 bytes = %v, want the file system's error", err)
	}
}
