package sysmem

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// The lower of a group's two limits counts. Cached files count as free.
func TestUnifiedFree(t *testing.T) {
	for _, limits := range [][2]string{{"max", "500"}, {"500", "max"}, {"900", "500"}} {
		dir := t.TempDir()
		for name, text := range map[string]string{"memory.max": limits[0], "memory.high": limits[1],
			"memory.current": "300", "memory.stat": "anon 200\ninactive_file 100"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if free := unifiedFree(dir); free != 300 {
			t.Errorf("max and high %q: %d bytes are free, want 300", limits, free)
		}
	}
}

func TestGroups(t *testing.T) {
	got := slices.Collect(groupsIn("8:pids:/a\n4:memory:/b\n\n0::/c/d\n", "pids"))
	want := []string{"/sys/fs/cgroup/pids/a", "/sys/fs/cgroup/pids", "/sys/fs/cgroup/c/d", "/sys/fs/cgroup/c", "/sys/fs/cgroup"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLimit(t *testing.T) {
	if limit, free := Limit(0), Free(); limit < free/2 || Limit(256<<20) != 256<<20 {
		t.Errorf("with %d bytes free, the default is %d, and 256 MiB become %d", free, limit, Limit(256<<20))
	}
	if known, unknown := Part(256<<20, 4), Part(math.MaxUint64, 4); known != 64<<20 || 16*unknown <= 0 {
		t.Errorf("a quarter of 256 MiB is %d, and of no limit %d", known, unknown)
	}
}
