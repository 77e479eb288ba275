package authoring_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// Real clients finish what nothing awaits. Their idle connections and timers cause no warning.
func TestTCPUnawaitedInJavaScript(t *testing.T) {
	packages := sitetest.Provided(t, "GUESTHAND_TEST_TCP_NPM")
	sitetest.Provided(t, "GUESTHAND_TEST_MARIADB")
	t.Parallel()
	s := sitetest.New(t, "")
	s.Certify(1, "localhost")
	mysql, smtp := s.StartMariaDB(), s.StartSMTP()
	_, redis, _ := strings.Cut(redistest.Start(t, "requirepass "+sitetest.TCPPassword).Addr, ":")
	handler := func(job, redis, more string) string {
		return fmt.Sprintf(`[handlers.%s]
config = { REDIS = "%s", MYSQL = "%s", SMTP = "%s", PASSWORD = "%s" }
tcp.allow = ["localhost:%[2]s", "localhost:%s", "localhost:%s"]
tcp.allow_private = ["127.0.0.1"]
tcp.roots = "cert.pem"
`, job, redis, mysql, smtp, sitetest.TCPPassword) + more + "\n"
	}
	s.Write("config.toml", sitetest.TCPQueue+handler("up", redis, "record = { share = 1 }")+handler("down", sitetest.VacantPort(t), ""))
	s.TCPHandlers(t, "unawaited.js", packages, "up", "down")
	host := s.Start()
	s.AwaitLoaded("up")
	cases := strings.Fields("unused ioredis pipeline buffer subscriber redis mysql mysql-idle mail mail-pool")
	for _, name := range cases {
		if got := s.SendAndWait("up", name); got != "done" {
			t.Errorf("%s: got %q, want done", name, got)
		}
	}
	if n := strings.Count(s.Shell("cat mail/new/*"), "X-RcptTo: late@"); n != 4 {
		t.Errorf("%d mails have arrived, want 4", n)
	}
	if warned := host.Find(5, "was dropped"); len(warned) > 0 {
		t.Errorf("the host warns: %q", warned)
	}
	s.AwaitLoaded("down")
	for name, want := range map[string]string{"unused": "done", "mysql-idle": "done", "ioredis": "were not carried out"} {
		if got := s.SendAndWait("down", name); !strings.Contains(got, want) {
			t.Errorf("%s without Redis: got %q, want %q", name, got, want)
		}
	}
	host.Stop()
	s.ReplaysAlike("up", len(cases))
}

// What timers and the listeners for the exit write belongs to the run, and to its transaction.
func TestScriptWritesAfterItsReturn(t *testing.T) {
	t.Parallel()
	s, server := sitetest.NewDatabaseSite(t, "CREATE TABLE notes (id serial, job text, note text)", `
[handlers.reuse]
sql = "main"
instances = "reuse"
[handlers.once]
sql = { database = "main", transaction = true }
[handlers.durable]
sql = { database = "main", transaction = true }
durable = true
`)
	s.Write("late.js", "const note = (text) => guesthand.sql`INSERT INTO notes (job, note) VALUES (${job}, ${text})`;"+`
let job;
process.once("beforeExit", async () => { await note("before"); process.exit(0); });
process.on("exit", async () => await note("exit"));
export default (message) => {
  job = message.job;
  setTimeout(async () => { await note("timer"); if (message.text === "fail") throw "too bad"; }, 10);
};`)
	jobs := []string{"reuse", "once", "durable"}
	s.BuildFor("late.js", jobs...)
	s.Start()
	s.AwaitLoaded("once")
	if got := s.SendAndWait("once", "fail"); !strings.Contains(got, "too bad") {
		t.Errorf("a timer that fails: got %q, want its error", got)
	}
	for _, job := range jobs {
		s.AwaitLoaded(job)
		said := s.SendAndWait(job, "1") + s.SendAndWait(job, "2")
		got := server.Query("SELECT string_agg(note, ' ' ORDER BY id) FROM notes WHERE job = '" + job + "'")
		if want := "timer before exit timer before exit"; got != want || said != "" {
			t.Errorf("%s: wrote %q, want %q; %s", job, got, want, said)
		}
	}
}

func TestScriptIsToldWhatItLacks(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("lacks.js", `import fs from "node:fs";
import util, { parseArgs } from "node:util";
export default (message) => ({
  mime: () => new util.MIMEType("text/html"),
  args: () => parseArgs({}),
  force: () => fs.rmSync("/tmp/../srv/a", { force: true }),
  caught: () => fs.promises.unlink("media/a").catch(() => {}),
  exists: () => fs.existsSync("/srv/a") && fs.unlinkSync("/srv/a"),
  own: () => fs.rmSync("/tmp/a", { force: true }) ?? "removed",
  interval: () => void setInterval(() => {}, 1000),
})[message.text]();`)
	s.Must("build", "lacks.js")
	for name, want := range map[string]string{
		"mime":     "util.MIMEType is not available",
		"args":     "util.parseArgs is not available",
		"force":    "EROFS",
		"caught":   "cannot remove media/a at lacks.js:7",
		"exists":   "/srv/a looks absent at lacks.js:8",
		"own":      "removed",
		"interval": "an interval of 1000 ms, begun at lacks.js:10",
	} {
		if out, stderr, _ := s.Do("invoke", "lacks.wasm", "--payload", name); !strings.Contains(out+stderr, want) {
			t.Errorf("%s: got %s%s, want %q", name, out, stderr, want)
		}
	}
}

// One small chunk holds more than the handler's memory.
func TestDecompressionStreamWaitsForItsReader(t *testing.T) {
	t.Parallel()
	got := result(sitetest.New(t, sitetest.Quiet), t, "large.js", `export default async () => {
  const zeros = ReadableStream.from(Array(100).fill(new Uint8Array(1 << 20)));
  const packed = await new Response(zeros.pipeThrough(new CompressionStream("gzip"))).arrayBuffer();
  let size = 0;
  for await (const piece of ReadableStream.from([packed]).pipeThrough(new DecompressionStream("gzip"))) size += piece.length;
  return size >> 20;
};`)
	if got != "100" {
		t.Errorf("unpacked %s MiB, want 100", got)
	}
}

func TestRecipeForLongIDs(t *testing.T) {
	t.Parallel()
	recipe := regexp.MustCompile("(?s)64-bit ids.*?```js\n(.*?)```").FindSubmatch(sitetest.TreeFile(t, "docs/languages/javascript.md"))
	if recipe == nil {
		t.Fatal("docs/languages/javascript.md has no recipe for 64-bit ids")
	}
	const same = `{"note":"\"card: 4111111111111111, thanks\\","part":0.1234567890123456,"n":7,"ids":`
	script := fmt.Sprintf("const message = { text: %q };\n%s\nexport default () => order;",
		same+`[9007199254740993,-9007199254740993]}`, recipe[1])
	got := result(sitetest.New(t, sitetest.Quiet), t, "ids.js", script)
	if want := same + `["9007199254740993","-9007199254740993"]}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestExportersOfJavaScript(t *testing.T) {
	packages := sitetest.Provided(t, "GUESTHAND_TEST_HTTP_NPM")
	t.Parallel()
	var arrived sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Errorf("read a request: %v", err)
		}
		for _, word := range regexp.MustCompile(`late-\w+`).FindAllString(string(body), -1) {
			arrived.Store(word, true)
		}
	}))
	defer server.Close()
	s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf(`[handlers.script]
start_timeout = "2m"
config = { SERVER = %q }
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
`, server.URL))
	if err := os.Symlink(filepath.Join(packages, "node_modules"), filepath.Join(s.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	result(s, t, "exporters.js", string(sitetest.Testdata(t, "javascript/exporters.js")), "--no-start")
	for _, word := range []string{"late-error", "late-log", "late-span", "late-upload"} {
		if _, ok := arrived.Load(word); !ok {
			t.Errorf("%s has not arrived", word)
		}
	}
}

func TestScriptFollowsProtocols(t *testing.T) {
	t.Parallel()
	file, err := filepath.Abs("testdata/javascript/dialogues.js")
	if err != nil {
		t.Fatal(err)
	}
	if got := result(sitetest.New(t, sitetest.Quiet), t, "follow.js", fmt.Sprintf("export { default } from %q;", file)); got != "all right" {
		t.Error(got)
	}
}
