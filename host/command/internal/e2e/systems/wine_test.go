//go:build linux

package systems_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// windows is a folder of a new Wine with guesthand.exe in it. No Unix shell is in its PATH.
type windows struct {
	*sitetest.Site
	wine string
	env  []string
}

func startWindows(t *testing.T) *windows {
	prefix := t.TempDir()
	server := tool(t, "GUESTHAND_TEST_WINESERVER")
	w := &windows{Site: &sitetest.Site{T: t, Dir: prefix}, wine: tool(t, "GUESTHAND_TEST_WINE"), env: append(os.Environ(),
		"WINEPREFIX="+prefix, "WINESERVER="+server, "WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree=;mshtml=;winemenubuilder.exe=d",
		"LC_ALL=C.UTF-8", "GUESTHAND=/bin/true", "GUESTHAND_CONFIG=", "GUESTHAND_CACHE=", "GOROOT=", "GOCACHE=", "GOPATH=", "GOMODCACHE=", "GOPROXY=off",
		"GOFLAGS=-work", // Wine 8 cannot delete a folder in the way of Go
		`WINEPATH=Z:`+strings.ReplaceAll(goForWindows(t), "/", `\`)+`\bin`)}
	t.Cleanup(func() {
		c := exec.Command("sh", "-c", `"$WINESERVER" -k; "$WINESERVER" -w`) // the first fails if Wine has ended by itself
		c.Env = w.env
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("end Wine: %v\n%s", err, out)
		}
	})
	w.run(t, ".", "wineboot", "-i")
	// Wine 8 lacks the library from which Go takes random numbers. This one forwards to the older function.
	w.Write("random.def", "EXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
	w.Shell(`dll=drive_c/windows/system32/bcryptprimitives.dll; [ -e $dll ] || ld -m i386pep --shared -e 0 -o $dll random.def`)
	w.Dir = filepath.Join(prefix, "drive_c", "Jörg M")
	if err := os.Mkdir(w.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	crossBuild(t, filepath.Join(w.Dir, "guesthand.exe"), "GOOS=windows")
	return w
}

// goForWindows downloads this version of Go for Windows, and returns its folder.
func goForWindows(t *testing.T) string {
	s := &sitetest.Site{T: t, Dir: t.TempDir()}
	out := s.Shell("go mod download -json golang.org/toolchain@v0.0.1-" + runtime.Version() + ".windows-amd64")
	return sitetest.Lines[struct{ Dir string }](t, out)[0].Dir
}

// run runs a program of Windows that must succeed, and returns all its output.
func (w *windows) run(t *testing.T, dir string, line ...string) string {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "output")) // Wine's services would keep a pipe open
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	c := exec.CommandContext(t.Context(), w.wine, line...)
	c.Dir, c.Env, c.Stdout, c.Stderr = filepath.Join(w.Dir, dir), w.env, log, log
	failed := c.Run()
	out, err := os.ReadFile(log.Name())
	if failed != nil || err != nil {
		t.Fatalf("%s: %v %v\n%s", line, failed, err, out)
	}
	return string(out)
}

func (w *windows) guesthand(t *testing.T, dir string, args ...string) string {
	t.Helper()
	return w.run(t, dir, append([]string{filepath.Join(w.Dir, "guesthand.exe")}, args...)...)
}

func TestOnWindows(t *testing.T) {
	longForm(t)
	w := startWindows(t)
	const token = "a-token-for-the-laptop"
	address := "127.0.0.1:" + sitetest.VacantPort(t)
	linux := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[admin]\nlisten = %q\ntoken = \"file:token\"\ndeploy = true\n", address))
	linux.Write("token", token)
	linux.Start()
	w.env = append(w.env, "GUESTHAND_TOKEN="+token)

	for _, lang := range []string{"javascript", "typescript", "python", "go"} {
		t.Run(lang, func(t *testing.T) {
			next := sitetest.Lines[struct{ Next []string }](t, w.guesthand(t, ".", "new", lang, "--lang", lang, "--json"))[0].Next
			next[len(next)-1] += " --host http://" + address // the last one deploys
			w.Write("next.cmd", strings.Join(append(next, ""), "\r\nif errorlevel 1 exit 1\r\n"))
			w.run(t, ".", "cmd", "/c", "next.cmd")
			if got := linux.SendAndWait(lang, "Ada"); strings.TrimSpace(got) != "Hello, Ada!" {
				t.Errorf("after %q, the host on Linux answers %q", next, got)
			}
			for want, args := range map[string][]string{
				"ok    hello.txt": {"dev", lang, "--once"},
				"Hello, Grace!":   {"invoke", lang + `\` + lang + ".wasm", "--payload", "Grace"},
			} {
				if got := w.guesthand(t, ".", args...); !strings.Contains(got, want) {
					t.Errorf("%s prints\n%s\nwant %q", args, got, want)
				}
			}
		})
	}
	t.Run("errors", func(t *testing.T) { sameErrors(t, w) })
	t.Run("memory", func(t *testing.T) { // the package's own test knows what to expect
		program := filepath.Join(w.Dir, "sysmem.exe")
		w.Shell(`GOOS=windows go test -C "$DIR" -c -vet=off -o "$OUT"`, "DIR="+filepath.Join(hosttest.Root(), "host/internal/base/sysmem"), "OUT="+program)
		if got := w.run(t, ".", program, "-test.v", "-test.run=^TestLimit$"); !strings.Contains(got, "--- PASS: TestLimit") {
			t.Errorf("the default of memory:\n%s", got)
		}
	})
}

// The payload has the ports of a server that is not there, of one that resets its connections, and of one that never answers.
const failingCalls = `import net from "node:net";
import fs from "node:fs";
const said = (e) => [e.code, e.message, e.cause?.code, e.cause?.message].join(" ").replace(/127.0.0.1:\d+->/, "");
const socket = (port) => new Promise((done) => net.connect(port, "127.0.0.1").on("error", (e) => done(said(e)))
	.on("close", () => done("closed")).resume().write("x"));
const get = (port) => fetch("http://127.0.0.1:" + port).catch(said);
// Wine reports a reset as the end of the stream, unless the read has begun before it.
const untilReset = async (call, tries = 100) => {
	const text = await call();
	return text.includes("ECONNRESET") || !tries ? text : untilReset(call, tries - 1);
};
const file = (call) => { try { call(); } catch (e) { return e.code; } };
export default async (message) => {
	const [refused, reset, silent] = message.text.split(" ");
	fs.mkdirSync("/files/full/inside", { recursive: true });
	return [await socket(+refused), await untilReset(() => socket(+reset)),
		await get(refused), await untilReset(() => get(reset)), await get(silent),
		file(() => fs.readFileSync("/files/missing")), file(() => fs.readFileSync("/files/no/folder"))].join("\n");
}`

// sameErrors compares what a handler sees on Windows and on Linux.
func sameErrors(t *testing.T, w *windows) {
	resetting, reset := sitetest.ListenOnLoopback(t)
	defer resetting.Close()
	go func() {
		for conn, err := resetting.Accept(); err == nil; conn, err = resetting.Accept() {
			// If one of these fails, the handler sees another error.
			_, _ = conn.Read(make([]byte, 4096))
			_ = conn.(*net.TCPConn).SetLinger(0)
			_ = conn.Close()
		}
	}()
	silence, silent := sitetest.ListenOnLoopback(t)
	defer silence.Close()
	ports := []any{sitetest.VacantPort(t), reset, silent}
	linux := &sitetest.Site{T: t, Dir: filepath.Join(w.Dir, "errors")}
	linux.Write("job.js", failingCalls)
	linux.Write("files/.keep", "")
	linux.Write("config.toml", fmt.Sprintf(`[handlers.job]
tcp = { allow = ["127.0.0.1:%[1]v", "127.0.0.1:%[2]v"], allow_private = ["127.0.0.1/32"] }
http = { allow = ["http://127.0.0.1:%[1]v", "http://127.0.0.1:%[2]v", "http://127.0.0.1:%[3]v"], allow_private = ["127.0.0.1/32"], timeout = "3s" }
folders = { write = ["files"] }
`, ports...))
	linux.Must("build", "job.js")
	invoke := []string{"invoke", "job.wasm", "--json", "--payload", strings.TrimSpace(fmt.Sprintln(ports...))}
	result := func(out string) string {
		return sitetest.Lines[sitetest.Invocation](t, regexp.MustCompile(`(?m)^\{".*`).FindString(out))[0].Result
	}
	want, got := result(linux.Must(invoke...)), result(w.guesthand(t, "errors", invoke...))
	if got != want || strings.Count(want, "ECONNREFUSED") < 2 || strings.Count(want, "ECONNRESET") < 2 || strings.Count(want, "ENOENT") != 2 {
		t.Errorf("on Windows:\n%s\non Linux:\n%s", got, want)
	}
}
