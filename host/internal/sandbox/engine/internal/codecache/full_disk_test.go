package codecache

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/internal/base/disk"
)

func TestOpenMakesRoomOnAFullDisk(t *testing.T) {
	const size = 4 << 20
	c := &Cache{dir: filepath.Join(drivertest.SmallDisk(t, size), "cache")}
	old := filepath.Join(meteredDir, "old")
	if err := c.keep(old, make([]byte, size-size/16)); err != nil {
		t.Fatal(err)
	}
	if disk.Full(c.dir) == nil {
		t.Fatal("the test has not filled its disk")
	}
	if err := Open(c.dir, slog.New(slog.NewTextHandler(t.Output(), nil)), nil).Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(c.dir, old)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open() has not deleted the old entry: %v", err)
	}
	if err := disk.Full(c.dir); err != nil {
		t.Errorf("after Open(), %v", err)
	}
}
