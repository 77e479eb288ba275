package sysmem

import (
	"os"
	"path/filepath"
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
