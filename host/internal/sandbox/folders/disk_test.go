package folders

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestMessagesContinueTheLogOfTheStart(t *testing.T) {
	for name, mode := range map[string]int{"only writing": os.O_WRONLY, "os.Create": os.O_RDWR} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir, err := filepath.EvalSymlinks(t.TempDir())
			must(err)
			grant := &Grant{Folders: []Folder{{"/logs", dir, true}}, Written: 1 << 20}
			const fd = 4
			write := func(d *Disk, text string) {
				_, err := d.Files[fd].Write([]byte(text), &d.Files[fd].Offset)
				must(err)
			}
			start := NewDisk(grant, nil)
			start.Files[fd], err = start.Open(Place{grant.Folders[0], "log"}, mode|os.O_CREATE|os.O_TRUNC, Creation{Mode: 0o666})
			must(err)
			start.Protect("it rehearses")
			write(start, "start ")
			if _, err := start.Open(Place{grant.Folders[0], "log"}, mode|os.O_TRUNC, Creation{}); !errors.Is(err, syscall.EROFS) {
				t.Errorf("Open() for writing = %v after Protect, want EROFS", err)
			}
			must(start.Freeze())

			a, b := NewDisk(grant, start), NewDisk(grant, start)
			write(a, "a1 ")
			write(b, "b1 ")
			write(a, "a2")
			must(errors.Join(a.Close(), b.Close(), start.Close()))
			got, err := os.ReadFile(filepath.Join(dir, "log"))
			must(err)
			if want := "start a1 b1 a2"; string(got) != want {
				t.Errorf("the log has %q, want %q", got, want)
			}
		})
	}
}
