package build_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// filesRig is a handler of testdata/files, which may write in /out.
type filesRig struct {
	*buildtest.Workshop
	wasm   []byte
	module *engine.Module
	out    string // the machine's path of /out
}

func newFilesRig(t *testing.T, source string) *filesRig {
	buildtest.SkipIfShort(t)
	r := &filesRig{Workshop: newWorkshop(t)}
	file, err := filepath.Abs(filepath.Join("testdata", "files", source))
	r.must(err)
	r.wasm, _ = r.MustLink(file)
	r.out, err = filepath.EvalSymlinks(t.TempDir())
	r.must(err)
	r.Handler.Grants = map[string]drivers.Settings{folders.Key: {"write": []string{"/out=" + r.out}}}
	r.module = r.MustLoad(r.wasm)
	return r
}

func (r *filesRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *filesRig) expect(payload, want string) {
	r.Helper()
	r.Expect(r.module, buildtest.Message(payload), want)
}

// checkModes has the handler make its files, and compares their modes with the modes that the same code gets on Linux.
func (r *filesRig) checkModes(payloadFormat string) {
	want := fmt.Sprintf("changed=751 folder=700 masked=600 moved=600 opened=640 plain=%o private=600 shared=666",
		0o666&^folders.SystemMask)
	for _, folder := range []string{"/tmp", "/out"} {
		in := buildtest.Message(fmt.Sprintf(payloadFormat, folder))
		in.ID = folder
		r.Expect(r.module, in, "success "+want)
	}
	entries, err := os.ReadDir(r.out)
	r.must(err)
	var modes []string
	for _, entry := range entries {
		info, err := entry.Info()
		r.must(err)
		modes = append(modes, fmt.Sprintf("%s=%o", entry.Name(), info.Mode().Perm()))
	}
	checktest.Prints(r, "the modes on the disk", strings.Join(modes, " "), want)
}

func TestModesInJavaScript(t *testing.T) { newFilesRig(t, "handler.mjs").checkModes("%s") }

func TestModesInGo(t *testing.T) { newFilesRig(t, "main.go").checkModes("%s") }

func TestFilesInPython(t *testing.T) {
	r := newFilesRig(t, "handler.py")
	r.checkModes("modes(%q)")
	r.expect("archived()", "success ['0o755', '0o750', '0o644']")
	r.expect("error_of(os.chmod, '/out/plain', 0o4755)", "success EPERM")
	r.expect("os.access('/out/changed', os.X_OK), os.access('/out/plain', os.X_OK)", "success (True, False)")
	r.checkLocks()
	r.checkSQLite()
	r.checkRefusals()

	r.Handler.Config["LOCK_AT_START"] = "1"
	if _, err := r.Load(r.wasm); !strings.Contains(fmt.Sprint(err), "still holds a file lock") {
		t.Errorf("a start that keeps a lock: got %v, want an error that says so", err)
	}
}

// lockRange takes an ordinary lock of POSIX, as another program would. Closing the file ends the lock.
func (r *filesRig) lockRange(name string, kind int16, start, length int64) *os.File {
	r.Helper()
	file, err := os.OpenFile(filepath.Join(r.out, name), os.O_RDWR, 0)
	r.must(err)
	r.must(unix.FcntlFlock(file.Fd(), unix.F_SETLK, &unix.Flock_t{Type: kind, Start: start, Len: length}))
	return file
}

func (r *filesRig) checkLocks() {
	r.expect("lock(fcntl.flock), lock(fcntl.flock)", "success ('locked', 'busy')")
	r.expect("lock(fcntl.lockf), lock(fcntl.lockf)", "success ('locked', 'locked')")
	r.expect("lock(fcntl.flock, '/tmp/a'), lock(fcntl.flock, '/tmp/a')", "success ('locked', 'busy')")
	r.expect("waits_for_thread()", "success locked")

	other := r.lockRange("lock", unix.F_WRLCK, 0, 0) // fails if a lock has outlasted its run
	r.expect("lock(fcntl.lockf), lock(fcntl.flock)", "success ('busy', 'locked')")
	r.must(unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB))
	r.expect("lock(fcntl.flock)", "success busy")
	r.must(other.Close())
}

func (r *filesRig) checkSQLite() {
	const pending, reserved, shared = 1 << 30, 1<<30 + 1, 1<<30 + 2 // the bytes that SQLite locks
	const locked = "retry OperationalError: database is locked..."
	const read = "sqlite3.connect('/out/shop.db', timeout=0).execute('select count(*) from counts').fetchone()"
	r.expect("count()", "success 1")
	r.expect("count(commit=False)", "success 2")
	r.expect("count()", "success 2")

	writer := r.lockRange("shop.db", unix.F_WRLCK, reserved, 1)
	r.expect("count()", locked)
	r.expect(read, "success (2,)")
	r.must(writer.Close())
	committer := r.lockRange("shop.db", unix.F_WRLCK, pending, 512)
	r.expect(read, locked)
	r.must(committer.Close())
	reader := r.lockRange("shop.db", unix.F_RDLCK, shared, 510)
	r.expect("count()", locked)
	r.must(reader.Close())

	r.expect("two_readers('/out/shop.db'), two_readers('/tmp/shop.db')", "success (1, 1)")
	r.expect("journal_mode()", "success 0o100600")
	r.expect("count()", "success 5")
	connected := r.MustLoad(r.wasm) // its top level connects to the database
	r.Expect(connected, buildtest.Message("count(early, commit=False)"), "success 6")
	r.Expect(connected, buildtest.Message("count(early)"), "success 6")

	r.Handler.Instances = string(engine.Reuse)
	reused := r.MustLoad(r.wasm)
	r.Handler.Instances = string(engine.Fresh)
	r.Expect(reused, buildtest.Message("os.umask(0o027) and None"), "success ...")
	r.Expect(reused, buildtest.Message("oct(os.umask(0o022))"), "success 0o27")
	r.Expect(reused, buildtest.Message("count(commit=False)"), "success 7")
	r.expect("count()", "success 7")

	file, err := os.OpenFile(filepath.Join(r.out, "shop.db"), os.O_WRONLY, 0)
	r.must(err)
	_, err = file.WriteAt([]byte{2, 2}, 18) // the header's mark for WAL mode
	r.must(errors.Join(err, file.Close()))
	r.expect(read, "retry DatabaseError: a handler cannot use an SQLite database in WAL mode...")
	r.expect("careless(count)", wentOn+"a handler cannot use an SQLite database in WAL mode...")
}

const wentOn = "permanent the handler went on after a refusal, so its work is not complete: "

func (r *filesRig) checkRefusals() {
	for function, want := range map[string]string{
		"lambda: os.getloadavg()":                   "os.getloadavg is not available",
		"lambda: os.O_RDWR | os.O_TMPFILE":          "os.O_TMPFILE is not available",
		"lambda: signal.alarm(1)":                   "a timer with a signal is not available",
		"lambda: os.symlink('a', '/tmp/b')":         "a handler can make no links",
		"lambda: os.kill(2, 0)":                     "a handler cannot tell whether a process lives",
		"lambda: ssl.get_server_certificate(0)":     "this part of ssl is not available",
		"lambda: socket.socket().getpeercert()":     "socket.socket.getpeercert is not available",
		"lambda: lock(fcntl.flock, '/tmp/my.lock')": "a lock in /tmp keeps out no other run",
		"lambda: os.chmod('/out/plain', 0o2644)":    "a handler cannot set the bits setuid and setgid",
		"vendor.converts":                           "a handler cannot start processes",
		"imports_carelessly":                        "mmap is not available",
	} {
		r.expect("careless("+function+")", wentOn+want+"...")
	}
	for _, function := range []string{"vendor.tries", "vendor.does_without", "vendor.saves", "imports_optionally",
		"lambda: lock(fcntl.flock, tempfile.mkdtemp() + '/a')", "lambda: signal.alarm(0)"} {
		r.expect("careless("+function+")", "success done")
	}
	r.expect("vendor.asks(), hasattr(os, 'getloadavg'), hasattr(os, 'fork')", "success ((False, False, None), True, False)")
	r.expect("os.getuid() == os.stat('/out').st_uid, socket.inet_ntoa(b'abcd')", "success (True, '97.98.99.100')")
	r.expect("list(pkgutil.iter_modules(['/missing', '/vendor.py']))", "success []")
	r.expect("error_of(open, '/usr/share/zoneinfo'), error_of(os.listdir, '/vendor.py')", "success ('EISDIR', 'ENOTDIR')")
	r.expect("socket.getfqdn(), os.environ.update(HOSTNAME='a.example'), socket.getfqdn()", "success ('guesthand', None, 'a.example')")
}
