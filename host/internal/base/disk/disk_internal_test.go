package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestWhenADiskIsFull(t *testing.T) {
	for _, tc := range []struct {
		space Space
		want  string
		ample bool
	}{
		{Space{Free: 5 << 30, Total: 1 << 40, Files: unlimited}, "<nil>", true},
		{Space{Free: 2 << 20, Total: 64 << 20, Files: 1000}, "<nil>", false},
		{Space{Free: 4096, Total: 64 << 20, Files: 1000}, "the disk of data is full;", false},
		{Space{Free: 5 << 30, Total: 1 << 40}, "no inodes", false},
		{Space{}, "<nil>", false},
	} {
		if got := fmt.Sprint(tc.space.full("data")); !strings.Contains(got, tc.want) || tc.space.Ample() != tc.ample {
			t.Errorf("%+v: full() = %s and Ample() = %t, want %s and %t", tc.space, got, tc.space.Ample(), tc.want, tc.ample)
		}
	}
}

func TestMeasure(t *testing.T) {
	dir := t.TempDir()
	if s, err := Measure(dir); err != nil || s.Free <= 0 || s.Free > s.Total || s.Files <= 0 {
		t.Errorf("Measure() = %+v, %v; want a disk with room", s, err)
	}
	if err := Full(filepath.Join(dir, "missing")); err != nil {
		t.Errorf("Full() of a missing directory = %v, want nil", err)
	}
}
