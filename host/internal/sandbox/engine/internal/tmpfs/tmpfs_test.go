package tmpfs

import (
	"bytes"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

type owner struct{ limit, held uint64 }

func (o *owner) Refused(_, _ string) {}
func (o *owner) Now() int64          { return 1 }
func (o *owner) Hold(total uint64) bool {
	if total <= o.limit {
		o.held = total
	}
	return total <= o.limit
}

func (f *FS) on(path string, do func(spot) Errno) Errno {
	s, e := f.walk(f.root, path)
	if e != 0 {
		return e
	}
	return do(s)
}

// with opens a file for do.
func (f *FS) with(path string, how uint32, do func(*node) Errno) Errno {
	return f.on(path, func(s spot) Errno {
		fd, e := f.open(s, how, allRights, 0)
		if e != 0 {
			return e
		}
		defer f.close(fd)
		return do(f.files[fd].node)
	})
}

// content returns all names and bytes below n, and what they should count.
func content(n *node) (all []byte, cost uint64) {
	all = bytes.Repeat([]byte{1}, int(n.size))
	n.readAt(all, 0)
	for _, child := range n.inOrder {
		b, c := content(child)
		all, cost = slices.Concat(all, []byte(child.name), b), cost+entryCost+c
	}
	return all, cost + (n.size+blockSize-1)/blockSize*blockSize
}

// Random steps work or fail as in a real folder. The FS is copied now and then, and the original must stay as it is.
func TestLikeLinux(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("compares with Linux")
	}
	dir, r, o := t.TempDir(), rand.New(rand.NewPCG(1, 2)), &owner{limit: 1 << 30}
	names := strings.Fields("/a /b /c /a/a /a/b /b/a /a/a/a /a/../b /c/ /b/./a")
	for original, round := New(o, nil, 0), 0; round < 100; round++ {
		before, _ := content(original.root)
		f := New(o, original, 0)
		for range 50 {
			name, other, at := names[r.IntN(len(names))], names[r.IntN(len(names))], r.Int64N(3*blockSize)
			path, op := "/tmp"+name, r.IntN(7)
			var e Errno
			var err error
			switch op {
			case 0:
				e, err = f.on(path, func(s spot) Errno { _, e := f.create(s, true); return e }), os.Mkdir(dir+name, 0o700)
			case 1:
				e, err = f.on(path, func(s spot) Errno { return f.remove(s, true) }), syscall.Rmdir(dir+name)
			case 2:
				e, err = f.on(path, func(s spot) Errno { return f.remove(s, false) }), syscall.Unlink(dir+name)
			case 3:
				e = f.on(path, func(s spot) Errno { return f.on("/tmp"+other, func(to spot) Errno { return f.rename(s, to) }) })
				err = syscall.Rename(dir+name, dir+other)
			case 4:
				e, err = f.with(path, 0, func(n *node) Errno { return f.resize(n, uint64(at)) }), os.Truncate(dir+name, at)
			default:
				b := bytes.Repeat([]byte{byte(at)}, r.IntN(2*blockSize))
				e = f.with(path, openCreate, func(n *node) Errno { return f.writeAt(n, b, uint64(at)) })
				var real *os.File
				if real, err = os.OpenFile(dir+name, os.O_CREATE|os.O_RDWR, 0o600); err == nil {
					_, err = real.WriteAt(b, at)
					real.Close()
				}
			}
			var got []byte
			f.with(path, 0, func(n *node) Errno { got, _ = content(n); return 0 })
			if want, _ := os.ReadFile(dir + name); (e == 0) != (err == nil) || !bytes.Equal(got, want) {
				t.Fatalf("step %d with %s, %s: errno %d and %d bytes, want %v and %d", op, name, other, e, len(got), err, len(want))
			}
		}
		if after, _ := content(original.root); !bytes.Equal(before, after) {
			t.Fatal("a copy has changed its original")
		}
		if _, cost := content(f.root.inOrder[0]); cost != o.held {
			t.Fatalf("the files count %d bytes, want %d", o.held, cost)
		}
		original = f
	}
}

func TestBounds(t *testing.T) {
	create := func(f *FS, i int) Errno {
		return f.with("/tmp/"+strconv.Itoa(i), openCreate, func(*node) Errno { return 0 })
	}
	for name, tt := range map[string]struct {
		step func(*FS, int) Errno
		fit  int
		want Errno
	}{
		"entries": {create, maxEntries, errNospc},
		"open files": {func(f *FS, _ int) Errno {
			return f.on("/tmp", func(s spot) Errno { _, e := f.open(s, 0, 0, 0); return e })
		}, maxOpen, errMfile},
		"removed files that are open": {func(f *FS, _ int) Errno {
			f.on("/tmp/x", func(s spot) Errno { _, e := f.open(s, openCreate, 0, 0); return e })
			return f.on("/tmp/x", func(s spot) Errno { return max(f.resize(s.node, 1<<20), f.remove(s, false)) })
		}, 7, errNospc},
		"outside": {func(f *FS, _ int) Errno { return f.with("/tmp/../../x", openCreate, nil) }, 0, errRofs},
	} {
		f := New(&owner{limit: 8 << 20}, nil, math.MaxInt32-5)
		for i := range tt.fit {
			if e := tt.step(f, i); e != 0 {
				t.Fatalf("%s: errno %d at %d", name, e, i)
			}
		}
		if e := tt.step(f, tt.fit); e != tt.want {
			t.Errorf("%s: errno %d, want %d", name, e, tt.want)
		}
	}
}

type memory []byte

func (m memory) Read(at, size uint32) ([]byte, bool) {
	if uint64(at)+uint64(size) > uint64(len(m)) {
		return nil, false
	}
	return m[at : at+size], true
}

func TestWildArguments(t *testing.T) {
	r, funcs := rand.New(rand.NewPCG(3, 4)), slices.Concat(PathFuncs, FileFuncs)
	values := []uint64{0, 0, 1, 2, 3, 4, 6, 8, 64, FirstFD, FirstFD + 1, math.MaxUint32, math.MaxInt64, math.MaxUint64}
	for range 500 {
		f, m := New(&owner{limit: 1 << 20}, nil, 0), make(memory, 256)
		f.on("/tmp/a", func(s spot) Errno { _, e := f.open(s, openCreate, allRights, 0); return e })
		f.on("/tmp", func(s spot) Errno { _, e := f.open(s, 0, rightRead, 0); return e })
		for range 500 {
			copy(m, "/tmp/a..\x00\x00\x00\x00\x09\x00\x00\x00")
			args := []uint64{[]uint64{Preopened, FirstFD, FirstFD + 1}[r.IntN(3)]}
			for range 8 {
				args = append(args, values[r.IntN(len(values))])
			}
			funcs[r.IntN(len(funcs))].Call(f, m, args)
		}
		for fd := range f.files {
			f.close(fd)
		}
		if _, cost := content(f.root.byName["tmp"]); cost != f.size || len(f.root.inOrder) != 1 {
			t.Fatalf("the files count %d bytes, want %d; the root has %d entries", f.size, cost, len(f.root.inOrder))
		}
	}
}
