package loading_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const imagesConfig = "loaded = 1\n" + sitetest.TCPQueue + `
[store]
key = "file:key"
[handlers.a]
secrets_at_start = true
secrets = { TOKEN = "file:a.token" }
[handlers.b]
secrets_at_start = true
secrets = { TOKEN = "file:b.token" }
`

// Each script keeps its secret in its memory and in /tmp, and answers with the ends of both.
var keepers = map[string]string{
	"job.js": `import fs from "node:fs";
const token = guesthand.secret("TOKEN");
fs.writeFileSync("/tmp/token", token);
console.log("the top level runs");
export default () => token.slice(-2) + fs.readFileSync("/tmp/token", "utf8").slice(-2);`,
	"job.py": `import pathlib, guesthand
token = guesthand.secret("TOKEN")
pathlib.Path("/tmp/token").write_text(token)
print("the top level runs")
def handle(message):
    return token[-2:] + pathlib.Path("/tmp/token").read_text()[-2:]`,
}

const tokenMark = "do-not-tell-anybody-"

// imageSite is a host with the jobs a and b, of which only one stays loaded.
type imageSite struct {
	*sitetest.Site
	host   *sitetest.Process
	starts int // how many the test has expected of the running host
}

func newImageSite(t *testing.T, script, config string) *imageSite {
	s := &imageSite{Site: sitetest.New(t, imagesConfig+config)}
	s.Write("key", "sixteen or more random characters")
	s.Write("a.token", tokenMark+"a1")
	s.Write("b.token", tokenMark+"b1")
	s.Write(script, keepers[script])
	s.Must("build", script, "-o", s.Plugin("a.wasm"), "--no-start")
	s.must(os.Link(s.Plugin("a.wasm"), s.Plugin("b.wasm")))
	s.Put("other.wasm", hosttest.Noop(t))
	return s
}

func (s *imageSite) must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s *imageSite) start() {
	s.host, s.starts = s.Start(), 0
	awaitReady(s.Site, 3)
}

func (s *imageSite) image(job string) string {
	return filepath.Join(s.Dir, "data", "images", job+".image")
}

func (s *imageSite) read(job string) []byte {
	s.T.Helper()
	content, err := os.ReadFile(s.image(job))
	s.must(err)
	return content
}

// wakes makes a idle, and expects its answer. starts is how often a top level has run since the last call.
func (s *imageSite) wakes(when, answer string, starts int) {
	s.T.Helper()
	s.MakeIdle("a", "other")
	if got := s.SendAndWait("a", "{}"); !strings.Contains(got, answer) {
		s.T.Errorf("%s, the handler answers %q, want %q", when, got, answer)
	}
	s.starts += starts
	s.host.WaitForCount("the top level runs", s.starts)
	if got := s.host.Count("the top level runs"); got != s.starts {
		s.T.Fatalf("%s, the top levels have run %d times, want %d", when, got, s.starts)
	}
}

func TestIdleHandlerWakesFromItsImage(t *testing.T) {
	t.Parallel()
	for script := range keepers {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			s := newImageSite(t, script, "")
			s.start()
			s.wakes("at first", "a1a1", 2)
			if bytes.Contains(s.read("a"), []byte(tokenMark)) {
				t.Error("the image shows the secret")
			}
			old := s.read("a")
			s.Write("a.token", tokenMark+"a2")
			s.Must("reload")
			s.wakes("with a new secret", "a2a2", 1)
			s.MakeIdle("a", "other")
			s.must(os.WriteFile(s.image("a"), old, 0o600))
			s.wakes("with the image of the old secret", "a2a2", 1)

			s.must(os.Remove(s.Plugin("b.wasm")))
			hosttest.Eventually(t, sitetest.Patience, "the image to go with its handler", func() bool {
				_, err := os.Stat(s.image("b"))
				return errors.Is(err, fs.ErrNotExist)
			})
			s.host.Stop()
			if left, _ := filepath.Glob(s.image("*")); len(left) > 0 {
				t.Errorf("the stopped host has left %v", left)
			}
		})
	}
}

func TestImageServesOnlyItsModuleSettingsAndGrants(t *testing.T) {
	t.Parallel()
	s := newImageSite(t, "job.js", "")
	s.start()
	s.wakes("at first", "a1a1", 2)
	s.Write("next.ts", `const said: string = "next " + process.env.WORD;
console.log("the top level runs");
export default (): string => said;`)
	configure := func(lines string) func() {
		return func() {
			s.Write("config.toml", strings.Replace(imagesConfig, "[handlers.a]", "[handlers.a]\n"+lines, 1))
		}
	}
	for _, c := range []struct {
		what, answer string
		change       func()
	}{
		{"module", "next undefined", func() {
			s.Must("build", "next.ts", "-o", s.Plugin("a.wasm"), "--no-start")
			s.host.WaitFor("plugin replaced")
		}},
		{"setting", "next word", configure("config = { WORD = 'word' }")},
		{"grant", "next word", configure("config = { WORD = 'word' }\nkv = {}")},
	} {
		old := s.read("a")
		c.change()
		s.Must("reload")
		s.wakes("with a new "+c.what, c.answer, 1)
		s.MakeIdle("a", "other")
		s.must(os.WriteFile(s.image("a"), old, 0o600))
		s.wakes("with the image of the old "+c.what, c.answer, 1)
	}
}

func TestBadImageCostsOnlyAStart(t *testing.T) {
	t.Parallel()
	s := newImageSite(t, "job.js", "")
	s.start()
	s.wakes("at first", "a1a1", 2)
	for name, damage := range map[string]func(image []byte) []byte{
		"cut":     func(image []byte) []byte { return image[:len(image)-1] },
		"changed": func(image []byte) []byte { image[len(image)-100]++; return image },
		"swapped": func([]byte) []byte { return s.read("b") },
	} {
		s.must(os.WriteFile(s.image("a"), damage(s.read("a")), 0o600))
		s.wakes("with an image that is "+name, "a1a1", 1)
	}
	s.wakes("with the image that has replaced it", "a1a1", 0)

	folder := filepath.Dir(s.image("a"))
	s.must(errors.Join(os.RemoveAll(folder), os.WriteFile(folder, nil, 0o600)))
	s.wakes("while no image can be written", "a1a1", 1)
	s.host.WaitFor("could not use the folder of images")
}

func TestImagesAcrossRestarts(t *testing.T) {
	t.Parallel()
	for config, starts := range map[string]int{"": 1, "[images]\nacross_restarts = true": 0} {
		s := newImageSite(t, "job.js", config)
		s.start()
		s.wakes("at first", "a1a1", 2)
		s.host.Stop()
		s.start()
		s.wakes("after a restart with "+config, "a1a1", starts)
		if starts == 0 {
			s.host.Stop()
			s.Write("key", "another key of enough characters")
			s.start()
			s.wakes("with another key", "a1a1", 1)
		}
	}
}

func TestImagesCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	s := newImageSite(t, "job.js", "[images]\nkeep = 'off'")
	s.start()
	s.wakes("without images", "a1a1", 3)
	s.Write("config.toml", sitetest.TCPQueue+"[images]\nacross_restarts = true")
	s.Says("check", 2, "images.across_restarts: needs a key")
}

// The host must remember the handshake, because the guest believes that it is connected.
func TestImageKeepsAConnectionOfTheStart(t *testing.T) {
	t.Parallel()
	s, _ := sitetest.NewDatabaseSite(t, "SELECT 1", "[handlers.a]\nsql = 'main'\ntcp = { allow = ['mail.test:25'] }\n")
	config, err := os.ReadFile(filepath.Join(s.Dir, "config.toml"))
	if err != nil {
		t.Fatal(err)
	}
	s.Write("config.toml", "loaded = 1\n"+string(config))
	s.Write("job.js", `import net from "node:net";
const start = Buffer.from("\0\0\0\0\0\x03\0\0user\0u\0TimeZone\0Asia/Tokyo\0\0");
start.writeInt32BE(start.length);
const socket = net.connect(5432, "main"), ask = (text) => new Promise((got) => socket.once("data", got).write(text));
await ask(start);
net.connect(25, "mail.test").on("error", () => {}); // a start makes no other connection
console.log("the top level runs");
export default async () => (await ask(Buffer.from("Q\0\0\0\x12SHOW TimeZone\0"))).includes("Asia/Tokyo");`)
	s.BuildFor("job.js", "a")
	s.Put("other.wasm", hosttest.Noop(t))
	site := &imageSite{Site: s, host: s.Start()}
	awaitReady(s, 2)
	site.wakes("from the image", "true", 1)
}
