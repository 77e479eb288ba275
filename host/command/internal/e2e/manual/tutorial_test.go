package manual_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```$")
	// fileComment is the first line of a block that the reader saves.
	fileComment = regexp.MustCompile(`^(?:#|//) (add to )?([\w/]+\.\w+)\n`)
	// showsHistory matches the commands whose output may lag behind, so that a reader would repeat them.
	showsHistory = regexp.MustCompile(`^guesthand (logs|runs|hosts|status)\b`)
)

// reader follows a page of the manual, with free ports in place of the page's.
type reader struct {
	t       *testing.T
	dir     string
	env     []string
	ports   *strings.Replacer
	running []*exec.Cmd // the programs in other terminals
	canary  *exec.Cmd   // a deploy that waits in another terminal
	printed string      // by the typed commands
}

func newReader(t *testing.T) *reader {
	bin := t.TempDir()
	wrapper := fmt.Sprintf("#!/bin/sh\n%s=1 exec '%s' \"$@\"\n", sitetest.BeMain, os.Args[0])
	if err := os.WriteFile(filepath.Join(bin, "guesthand"), []byte(wrapper), 0o700); err != nil {
		t.Fatal(err)
	}
	var ports []string
	for _, port := range []string{"7070", "7071", "6390"} {
		_, free, _ := net.SplitHostPort(drivertest.FreeAddress(t))
		ports = append(ports, port, free)
	}
	path := strings.Join([]string{bin, filepath.Dir(sitetest.Provided(t, "GUESTHAND_TEST_REDIS")), os.Getenv("PATH")}, string(os.PathListSeparator))
	for _, program := range []string{"curl", "openssl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("no %s here", program)
		}
	}
	r := &reader{t: t, dir: t.TempDir(), env: append(os.Environ(), "PATH="+path, "GUESTHAND_CONFIG="), ports: strings.NewReplacer(ports...)}
	t.Cleanup(r.stopAll)
	return r
}

func (r *reader) shell(command string) *exec.Cmd {
	c := exec.Command("sh", "-c", command)
	c.Dir = r.dir
	c.Env = r.env
	return c
}

// follow saves each block that names a file, types the commands of console blocks, and starts other commands in a terminal of their own.
func (r *reader) follow(page string) {
	for _, block := range codeBlock.FindAllStringSubmatch(r.ports.Replace(page), -1) {
		language, text := block[1], block[2]
		if file := fileComment.FindStringSubmatch(text); file != nil {
			r.save(file[2], text, file[1] != "")
		} else if language == "console" {
			for _, typed := range strings.Split("\n"+strings.ReplaceAll(text, "\\\n", ""), "\n$ ")[1:] {
				command, shown, _ := strings.Cut(typed, "\n")
				r.typeIn(command, shown)
			}
		} else if strings.HasPrefix(text, "guesthand deploy ") {
			r.beginCanary(strings.TrimSpace(text))
		} else {
			r.start(strings.TrimSpace(text))
		}
	}
}

func (r *reader) save(name, text string, adds bool) {
	if adds {
		text = readFile(r.t, r.dir, name) + text
	}
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// typeIn runs a command. It must print what the page shows, or succeed if the page shows nothing.
func (r *reader) typeIn(command, shown string) {
	if folder, ok := strings.CutPrefix(command, "cd "); ok {
		r.dir = filepath.Join(r.dir, folder)
		return
	}
	if strings.HasPrefix(command, "export ") {
		all := checktest.Must(r.shell(command + "; env -0").Output())(r.t)
		r.env = strings.Split(strings.TrimSuffix(string(all), "\x00"), "\x00")
		return
	}
	squeeze := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	want := regexp.MustCompile("^" + regexp.MustCompile(` ?\\\.\\\.\\\. ?`).ReplaceAllString(regexp.QuoteMeta(squeeze(shown)), ".*") + "$")
	var out []byte
	var err error
	works := func() bool {
		out, err = r.shell(command).CombinedOutput()
		if shown == "" {
			return err == nil
		}
		return want.MatchString(squeeze(string(out)))
	}
	defer func() {
		r.t.Logf("$ %s\n%s", command, out)
		r.printed += string(out)
	}()
	if showsHistory.MatchString(command) {
		hosttest.Eventually(r.t, sitetest.Patience, command+" to print "+shown, works)
	} else if !works() {
		r.t.Fatalf("%s ends with the error %v; the page shows\n%s", command, err, shown)
	}
}

// start runs a host or Redis until it answers. The reader stops the host before starting Redis.
func (r *reader) start(command string) {
	port, isRedis := "7070", strings.HasPrefix(command, "redis-server ")
	if isRedis {
		r.stopAll()
		port = "6390"
	} else if strings.Contains(command, "second") {
		port = "7071"
	}
	address := "127.0.0.1:" + r.ports.Replace(port)
	// The port in the file that init writes is not on the page.
	r.save("config.toml", strings.ReplaceAll(readFile(r.t, r.dir, "config.toml"), ":7070", ":"+r.ports.Replace("7070")), false)
	c := r.shell("exec " + command)
	c.Stdout = r.t.Output()
	c.Stderr = c.Stdout
	if err := c.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.running = append(r.running, c)
	hosttest.Eventually(r.t, sitetest.Patience, command+" to answer", func() bool {
		if isRedis {
			conn, err := net.Dial("tcp", address)
			return err == nil && conn.Close() == nil
		}
		answer, err := http.Get("http://" + address + "/healthz")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
}

// beginCanary runs a deploy until the hosts have loaded its canary.
func (r *reader) beginCanary(command string) {
	r.canary = r.shell("exec " + command + " 2> canary.log")
	r.save("canary.log", "", false)
	if err := r.canary.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { r.canary.Process.Kill() }) // it fails if the command has ended
	hosttest.Eventually(r.t, sitetest.Patience, "the canary", func() bool {
		return strings.Contains(readFile(r.t, r.dir, "canary.log"), "the hosts have loaded the canary")
	})
}

// section returns the text below a heading of a page, up to the next main heading.
func section(t *testing.T, page, heading string) string {
	_, text, ok := strings.Cut(readFile(t, page), "# "+heading+"\n")
	if !ok {
		t.Fatalf("%s has no heading %q", page, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// stopAll presses Ctrl-C in the other terminals, in the last one first.
func (r *reader) stopAll() {
	for i := len(r.running) - 1; i >= 0; i-- {
		c := r.running[i]
		if err := c.Process.Signal(os.Interrupt); err != nil {
			r.t.Errorf("%s: %v", c, err)
		}
		if err := c.Wait(); err != nil {
			r.t.Errorf("%s: %v", c, err)
		}
	}
	r.running = nil
}

// The tutorial works as it stands. Its shop then gets a webhook, tries a fix on a dead letter, and ships a version with the
// scripts of the page on CI.
func TestTutorial(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	r.follow(readFile(t, sitetest.Root+"docs/tutorial.md"))
	if len(r.running) != 3 {
		t.Fatalf("%d programs are running, want Redis and two hosts", len(r.running))
	}
	r.follow(section(t, sitetest.Root+"docs/sending/webhooks.md", "Another provider"))
	r.follow(section(t, sitetest.Root+"docs/shipping/deploys.md", "Trying a fix on dead letters"))
	if err := r.canary.Wait(); err != nil {
		t.Fatalf("the deploy of the fix ends with %v:\n%s", err, readFile(t, r.dir, "canary.log"))
	}
	r.follow(readFile(t, sitetest.Root+"docs/shipping/ci.md"))
	const token = "the-token-of-the-pipeline-0123456789"
	r.typeIn("echo CI_TOKEN="+token+" >> .env && guesthand reload", "")
	// The runner's checkout has no .env. Its version returns what the samples expect.
	r.typeIn("mkdir ../runner && cp -r config.toml order *.sh ../runner", "")
	r.typeIn("cd ../runner", "")
	r.typeIn("(cat order/handler.js.good; echo 'globalThis.changed = true;') > order/handler.js && sh test.sh", "")
	r.env = append(r.env, "GUESTHAND_TOKEN="+token, "HOST=http://127.0.0.1:"+r.ports.Replace("7070"))
	const traffic = "guesthand send -c ../shop/config.toml default order --payload @order/payloads/tea.json --count 100"
	r.typeIn("(sh ship.sh; echo $? > status) & until [ -s status ]; do "+traffic+" > /dev/null || exit; done; echo status $(cat status)",
		"... was accepted ... status 0")
	r.typeIn(`guesthand rollback order --host "$HOST"`, "")
}
