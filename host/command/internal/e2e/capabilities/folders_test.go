package capabilities_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

const (
	folderGrant    = `folders = { read = ["/srv/in=in", "/srv/current=current"], write = ["/srv/out=out"], written = "100KiB" }`
	folderHandlers = `
[handlers.fresh]
` + folderGrant + `
[handlers.reuse]
instances = "reuse"
` + folderGrant + `
[handlers.worker]
instances = "worker"
` + folderGrant
)

func makeFolders(s *sitetest.Site, links map[string]string, folders ...string) {
	for _, name := range folders {
		if err := os.MkdirAll(filepath.Join(s.Dir, name), 0o700); err != nil {
			s.T.Fatal(err)
		}
	}
	for link, target := range links {
		if err := os.Symlink(target, filepath.Join(s.Dir, link)); err != nil {
			s.T.Fatal(err)
		}
	}
}

func (o ordinary) fillFolders() {
	links := map[string]string{"in/latest": "table", "in/leak": "../private", "out/up": "..", "out/many/link": "../kept",
		"current": "releases/1"}
	makeFolders(o.Site, links, "in", "out/many", "out/kept", "releases/1", "releases/2")
	o.Write("releases/1/price", "old")
	o.Write("releases/2/price", "new")
	o.Write("private", "not for handlers")
	o.Write("in/table", "aabbcc")
	o.Write("out/kept/file", "kept")
	for i := range 700 {
		o.Write(fmt.Sprint("out/many/a-rather-long-name-", i), "")
	}
}

// expectFile takes "absent" for a file that must not exist.
func (o ordinary) expectFile(t *testing.T, name, want string) {
	t.Helper()
	got, err := os.ReadFile(filepath.Join(o.Dir, name))
	if os.IsNotExist(err) {
		got = []byte("absent")
	}
	if string(got) != want {
		t.Errorf("%s has %.100q (%v), want %q", name, got, err, want)
	}
}

func (o ordinary) move(t *testing.T, from, to string) {
	if err := os.Rename(filepath.Join(o.Dir, from), filepath.Join(o.Dir, to)); err != nil {
		t.Fatal(err)
	}
}

func (o ordinary) folders(t *testing.T) {
	const done = "^$"
	o.expect(t, "fresh", "read /srv/in/latest", "^aabbcc$")
	o.expect(t, "fresh", "export /srv/out/report", done)
	o.expectFile(t, "out/report", "exported")
	o.expect(t, "fresh", "write /srv/out/report 1", "exists")
	o.expect(t, "fresh", "count /srv/out/many", "^701$")
	o.expect(t, "fresh", "remove /srv/out/many", done)
	o.expectFile(t, "out/many", "absent")
	o.expectFile(t, "out/kept/file", "kept")

	o.expect(t, "web", "read /srv/in/table", "o such file")
	o.expect(t, "fresh", "read /srv/in/../private", "o such file")
	o.expect(t, "fresh", "read /srv/in/leak", "ermission denied.*escapes")
	o.expect(t, "fresh", "export /srv/out/up/outside", "ermission denied")
	o.expect(t, "fresh", "write /srv/in/new 1", "/srv/in is in folders.read")
	o.expect(t, "fresh", "write /srv/new 1", "ead-only file system")
	o.expect(t, "fresh", "write /srv/out/large 200000", `only 100 ?KiB \(folders.written\)`)

	// The files of the start: a message appends to the current log, and reads on from the start's position.
	o.expect(t, "fresh", "log 1", "^aa$")
	o.expect(t, "worker", "log 2", "^aa$")
	o.move(t, "out/logs/job.log", "out/logs/old.log")
	o.expect(t, "fresh", "log 3", "^aa$")
	o.expect(t, "reuse", "log 4", "^aa$")
	o.expectFile(t, "out/logs/old.log", "12")
	o.expectFile(t, "out/logs/job.log", "34")

	for _, job := range []string{"fresh", "reuse", "worker"} {
		o.expect(t, job, "write /srv/out/"+job+"/first 60000", done)
		o.expect(t, job, "write /srv/out/"+job+"/second 60000", done)
		o.expect(t, job, "write /srv/out/"+job+"/unclosed 3", done)
		o.expectFile(t, "out/"+job+"/unclosed", "xxx")
	}

	o.expect(t, "worker", "read /srv/current/price", "^old$")
	makeFolders(o.Site, map[string]string{"next": "releases/2", "own": "plugins"})
	o.move(t, "next", "current")
	o.expect(t, "worker", "read /srv/current/price", "^new$")
	o.move(t, "own", "current")
	o.expect(t, "fresh", "read /srv/current/fresh.wasm", "the host's own files")

	o.move(t, "in", "gone")
	makeFolders(o.Site, map[string]string{"in": "."})
	o.expect(t, "fresh", "read /srv/in/private", "a link has taken its place")
}

func TestCheckRefusesFolders(t *testing.T) {
	s := sitetest.New(t, "")
	makeFolders(s, map[string]string{"link": "plugins"}, "data/inner", "keys", "media/fixed")
	s.Write("keys/token", "a secret")
	const own = "the host's own files"
	for keys, want := range map[string]string{
		`{ read = ["/app=."] }`:     own,
		`{ read = ["/app=.."] }`:    own,
		`{ read = ["data/inner"] }`: own,
		`{ write = ["link"] }`:      own,
		`{ read = ["missing"] }`:    "make the folder first",
		`{ read = ["keys/token"] }`: "is not a folder",
		`{}`:                        "lists no folder",

		`{ read = ["media/fixed"], write = ["media"] }`:            "cannot be read-only",
		"{ read = ['keys'] }\nsecrets = { T = 'file:keys/token' }": own,
		"{ read = ['media'] }\ndurable = true":                     "does not work with durable or record",
		"{ read = ['media'] }\nrecord = true":                      "does not work with durable or record",
	} {
		s.Write("config.toml", sitetest.TCPQueue+"[handlers.j]\nfolders = "+keys)
		s.Says("check", 2, want)
	}
}
