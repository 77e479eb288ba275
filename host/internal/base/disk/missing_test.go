package disk

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

// A disk that cannot be measured must not look like one without room, or a cache would delete all its files.
func TestMeasureOfAMissingDirectoryFails(t *testing.T) {
	if s, err := Measure(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Measure() = %+v, %v; want that the directory does not exist", s, err)
	}
}
