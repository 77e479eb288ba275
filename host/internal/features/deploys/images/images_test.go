package images

import (
	"bytes"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/disk"
)

const large = 2*partSize + 100

type fixture struct {
	*Store
	t    *testing.T
	disk int64 // how much the images may take of the disk
}

func open(t *testing.T, o Options) *fixture {
	o.Log, o.Keep = slog.New(slog.DiscardHandler), time.Hour
	if o.Dir == "" {
		o.Dir = filepath.Join(t.TempDir(), "images")
	}
	if o.Max == 0 {
		o.Max = 1 << 30
	}
	f := &fixture{Store: Open(o), t: t, disk: 1 << 40}
	f.space = func(string) (disk.Space, error) { return disk.Space{Free: 100 + f.disk - f.Used(), Total: 1000}, nil }
	return f
}

func contentOf(job string, size int) []byte {
	var seed [32]byte
	copy(seed[:], job)
	content := make([]byte, size)
	rand.NewChaCha8(seed).Read(content)
	return content
}

func (f *fixture) put(job, customer string, size int) {
	f.Put(job, customer, []byte("about"), int64(size), func(w io.Writer) error {
		for part := range slices.Chunk(contentOf(job, size), 50_000) {
			if _, err := w.Write(part); err != nil {
				return err
			}
		}
		return nil
	})
}

// gets reports whether the job's image is used. It fails the test if it is given a wrong byte, even of an image that is not used.
func (f *fixture) gets(job, about string, size int) bool {
	f.t.Helper()
	return f.Get(job, []byte(about), func(r io.Reader) error {
		got := make([]byte, size)
		n, err := io.ReadFull(r, got)
		if !bytes.Equal(got[:n], contentOf(job, n)) {
			f.t.Errorf("the image of %s has wrong bytes", job)
		}
		return err
	})
}

// holds expects the files of exactly these jobs, and that the store counts their bytes.
func (f *fixture) holds(when, want string) {
	f.t.Helper()
	files, _ := os.ReadDir(f.o.Dir)
	var jobs []string
	var size int64
	for _, file := range files {
		info, err := file.Info()
		if err != nil {
			f.t.Fatal(err)
		}
		jobs, size = append(jobs, strings.TrimSuffix(file.Name(), extension)), size+info.Size()
	}
	if got := strings.Join(jobs, " "); got != want || size != f.Used() {
		f.t.Errorf("%s, the folder has %q with %d bytes; want %q with %d", when, got, size, want, f.Used())
	}
}

func (f *fixture) file(job string) []byte {
	content, err := os.ReadFile(f.path(job))
	if err != nil {
		f.t.Fatal(err)
	}
	return content
}

func TestImageComesBack(t *testing.T) {
	f := open(t, Options{})
	for _, size := range []int{1, partSize - 1, partSize, partSize + 1, large} {
		f.put("a", "", size)
		for range 2 {
			if !f.gets("a", "about", size) {
				t.Errorf("an image of %d bytes is not used", size)
			}
		}
		f.holds("after a Put", "a")
	}
	if bytes.Contains(f.file("a"), contentOf("a", 16)) {
		t.Error("the file shows its content")
	}
	if f.gets("a", "other settings", large) {
		t.Error("an image is used for another start")
	}
	f.holds("after another start", "")
}

func TestChangedFileIsNotUsed(t *testing.T) {
	f := open(t, Options{})
	f.put("a", "", large)
	earlier := f.file("a")
	f.put("b", "", large)
	const part, second = partSize + overhead, headerSize + partSize + overhead
	flip := func(at int) func([]byte) []byte { return func(b []byte) []byte { b[at] ^= 1; return b } }
	for name, change := range map[string]func([]byte) []byte{
		"empty":            func([]byte) []byte { return nil },
		"only a header":    func(b []byte) []byte { return b[:headerSize] },
		"cut after a part": func(b []byte) []byte { return b[:second] },
		"cut by a byte":    func(b []byte) []byte { return b[:len(b)-1] },
		"younger":          flip(timeSize - 1),
		"another salt":     flip(timeSize),
		"a changed part":   flip(second + 100),
		"swapped parts": func(b []byte) []byte {
			return slices.Concat(b[:headerSize], b[second:][:part], b[headerSize:second], b[second+part:])
		},
		"an earlier one's end": func(b []byte) []byte { return slices.Concat(b[:second], earlier[second:]) },
		"another job's":        func([]byte) []byte { return f.file("b") },
	} {
		f.put("a", "", large)
		if err := os.WriteFile(f.path("a"), change(f.file("a")), 0o600); err != nil {
			t.Fatal(err)
		}
		if f.gets("a", "about", large) {
			t.Errorf("%s: the image is used", name)
		}
		f.holds(name, "b")
	}
}

func TestOnlyAKeyOutlastsTheProcess(t *testing.T) {
	key := []byte("the store's key")
	for name, c := range map[string]struct {
		first, second Options
		used          bool
	}{
		"no key":          {},
		"the same key":    {Options{Key: key}, Options{Key: key}, true},
		"no longer a key": {Options{Key: key}, Options{}, false},
		"another key":     {Options{Key: key}, Options{Key: []byte("another key")}, false},
		"another program": {Options{Key: key}, Options{Key: key, Program: "newer"}, false},
	} {
		first := open(t, c.first)
		first.put("a", "", 10)
		if err := os.WriteFile(filepath.Join(first.o.Dir, "1.part"), []byte("from a crash"), 0o600); err != nil {
			t.Fatal(err)
		}
		c.second.Dir = first.o.Dir
		second := open(t, c.second)
		if used := second.gets("a", "about", 10); used != c.used {
			t.Errorf("%s: used = %v", name, used)
		}
		second.Close()
		second.holds(name, map[bool]string{true: "a"}[c.used])
	}
}

func TestBound(t *testing.T) {
	size := fileSize(1000)
	dropped := 0
	f := open(t, Options{Settings: Settings{Max: 5 * size}, Dropped: func(n int) { dropped += n }})
	for _, job := range strings.Fields("a b c d e") {
		f.put(job, "", 1000)
	}
	f.gets("a", "about", 1000)
	f.put("f", "", 1000)
	f.holds("when it is full", "a c d e f")
	f.put("huge", "", 2000)
	f.holds("after an image of over a quarter", "a c d e f")
	for _, job := range strings.Fields("x1 x2 x3 x4") {
		f.put(job, "greedy", 1000)
	}
	f.holds("beside a greedy customer", "a e f x3 x4")
	if dropped != 5 {
		t.Errorf("%d images count as dropped, want 5", dropped)
	}
}

func TestFullDisk(t *testing.T) {
	f := open(t, Options{})
	f.disk = 2 * fileSize(1000)
	for _, job := range strings.Fields("a b c") {
		f.put(job, "", 1000)
	}
	f.holds("with room for two", "b c")
	f.Put("c", "", nil, 1000, func(io.Writer) error { return syscall.ENOSPC })
	f.holds("after a write has failed", "b")
	f.disk = -1
	f.sweep(time.Now(), func(string) bool { return true })
	f.put("d", "", 1000)
	f.holds("when others have filled the disk", "")
}

func TestImagesGo(t *testing.T) {
	f := open(t, Options{})
	for _, job := range strings.Fields("kept removed unknown") {
		f.put(job, "", 10)
	}
	f.Remove("removed")
	f.sweep(time.Now(), func(job string) bool { return job != "unknown" })
	f.holds("without their handlers", "kept")
	f.sweep(time.Now().Add(2*time.Hour), func(string) bool { return true })
	f.holds("after their time", "")

	f.put("old", "", 10)
	f.o.Keep = -1
	if f.gets("old", "about", 10) {
		t.Error("an image is used after its time")
	}
}

func TestConcurrentUse(t *testing.T) {
	f := open(t, Options{Settings: Settings{Max: 4 * fileSize(1000)}})
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 100 {
				job := string(rune('a' + rand.IntN(6)))
				f.put(job, job, 1000)
				f.gets(job, "about", 1000)
				f.sweep(time.Now(), func(string) bool { return rand.IntN(10) > 0 })
			}
		})
	}
	all.Wait()
	f.sweep(time.Now(), func(string) bool { return false })
	f.holds("in the end", "")
	if len(f.customers) > 0 {
		t.Errorf("customers still hold %v", f.customers)
	}
}
