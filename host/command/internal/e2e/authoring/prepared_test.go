package authoring_test

import (
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// addPrepared gives a site the scripts and packages of testdata/javascript/prepared.
func addPrepared(t testing.TB, s *sitetest.Site) {
	t.Helper()
	installed := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_PREPARED"), "node_modules")
	if err := os.Symlink(installed, filepath.Join(s.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(s.Dir, os.DirFS("testdata/javascript/prepared")); err != nil {
		t.Fatal(err)
	}
}

const patientScript = "[handlers.script]\nstart_timeout = \"2m\"\ntimeout = \"2m\"\n"

func TestPreparedScriptPackages(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+patientScript)
	addPrepared(t, s)
	handler, node := npmSite{dir: s.Dir}.results(t, "use.mjs", `export { default } from "./uses.js";`)
	unprepared, got, _ := strings.Cut(handler, "\n")
	if unprepared != "[]" {
		t.Errorf("the message still does the first work of %s", unprepared)
	}
	_, want, _ := strings.Cut(node, "\n")
	wantSameLines(t, got, want)
}

func TestPreparedScriptPool(t *testing.T) {
	t.Parallel()
	s, _ := sitetest.NewDatabaseSite(t, "SELECT 1", patientScript+"sql = \"main\"\nrecord = { share = 1 }\n")
	addPrepared(t, s)
	s.BuildFor("pool.js", "script")
	s.Start()
	s.AwaitLoaded("script")
	for change, want := range map[string]string{
		"nothing": "0 clients, 0 sockets, 5MB 7s", "option": "0 clients, 1 sockets, 5MB 8s", "variable": "0 clients, 1 sockets, 5MB 7s",
	} {
		if got := s.SendAndWait("script", change); !strings.Contains(got, want) {
			t.Errorf("with a change of %s, the result is %q, want %q", change, got, want)
		}
	}
	s.Idle()
	s.ReplaysAlike("script", 3)
}

// Steps that fail or do not fit are left out, and a module that only a function requires is ready.
func TestPreparedScriptSteps(t *testing.T) {
	t.Parallel()
	got := result(sitetest.New(t, sitetest.Quiet+patientScript), t, "steps.js", `
		const { prepare } = guesthand[Symbol.for("guesthand.runtime")].shared, done = [];
		prepare(() => { throw new Error("fails"); }, 1);
		prepare(() => done.push("too long"), 1001);
		prepare(() => {
			done.push("fits");
			prepare(() => (globalThis.large = new ArrayBuffer(9 << 20)), 1);
			prepare(() => done.push("too large"), 1);
		}, 1);
		export default () => {
			Object.assign = () => done.push("loads events");
			require("node:events");
			return done.join();
		};`)
	if got != "fits" {
		t.Errorf("the steps were %q, want only the one that fits", got)
	}
}

// BenchmarkScriptBytes reads the lines of a gzipped file of 3 MB, and mails it with two versions of Nodemailer. It reports
// the duration of the run alone.
func BenchmarkScriptBytes(b *testing.B) {
	server, port := sitetest.ListenOnLoopback(b)
	go discardMail(server)
	s := sitetest.New(b, sitetest.Quiet+patientScript+fmt.Sprintf(`tcp = { allow = [%q], allow_private = ["127.0.0.1"] }`, server.Addr()))
	addPrepared(b, s)
	s.BuildFor("bytes.js", "script")
	for _, work := range []string{"lines", "attachment", "attachment6"} {
		b.Run(work, func(b *testing.B) {
			var ms float64
			for b.Loop() {
				out := s.Must("invoke", s.Plugin("script.wasm"), "--json", "--payload", fmt.Sprint(work, " ", port))
				ms += sitetest.Lines[struct {
					MS float64 `json:"duration_ms"`
				}](b, out)[0].MS
			}
			b.ReportMetric(1e6*ms/float64(b.N), "ns/op")
		})
	}
}

// discardMail accepts mail from one client after another. A real server would take longer than the handler.
func discardMail(server net.Listener) {
	for {
		conn, err := server.Accept()
		if err != nil {
			return
		}
		client := textproto.NewConn(conn)
		for answer := "220 ready"; err == nil && client.PrintfLine("%s", answer) == nil; {
			var command string
			if answer == "354 go on" {
				_, err = io.Copy(io.Discard, client.DotReader())
			} else {
				command, err = client.ReadLine()
			}
			answer = "250 ok"
			if command == "DATA" {
				answer = "354 go on"
			}
		}
		conn.Close()
	}
}
