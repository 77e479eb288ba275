package authoring_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func readIn(t *testing.T, s *sitetest.Site, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(s.Dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestWarmImageFromSavedRuns(t *testing.T) {
	t.Parallel()
	for file, script := range map[string]string{
		"job.ts": `let runs: number = 0;
export default async (m: any) => { console.log("earlier runs: " + runs++); return (await (await fetch(process.env.API!)).json()).plan; };`,
		"job.py": `import itertools, json, os, urllib.request
runs = itertools.count()
def handle(m):
    print("earlier runs:", next(runs))
    return json.load(urllib.request.urlopen(os.environ["API"]))["plan"]`,
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Set-Cookie", "session=private-cookie")
				fmt.Fprint(w, `{"plan": "gold", "token": "private-token", "iban": "private-iban"}`)
			}))
			defer web.Close()
			s := sitetest.New(t, sitetest.TCPQueue+fmt.Sprintf("[handlers.job]\nstart_timeout = '5m'\nconfig = { API = %q }\n", web.URL)+
				sitetest.Allowing(web))
			s.Write(file, script)
			s.Must("build", file)
			s.Says("invoke job.wasm --payload tea --save a.txt --redact iban", 0, "gold", "every later message can see it")
			s.Says("invoke job.wasm --payload cake --save b.txt --redact iban", 0, "saved")
			if text := string(readIn(t, s, "payloads/expected.json")); strings.Count(text, "gold") != 2 || strings.Contains(text, "private") {
				t.Errorf("want both answers without their private parts:\n%s", text)
			}
			s.Says("test job.wasm --warm", 0, "a warm image from 2 samples", "job.samples")
			warmed := readIn(t, s, "job.wasm")
			s.Says("build "+file+" --json", 0, `"samples":2`, `"refused":""`)
			if !bytes.Equal(readIn(t, s, "job.wasm"), warmed) {
				t.Error("the same source and samples have given another module")
			}
			host := s.Start()
			s.Must("deploy", file)
			if got := s.SendAndWait("job", "pie"); got != "gold" {
				t.Errorf("the result is %q", got)
			}
			host.WaitForCount("earlier runs: 8", 1)
		})
	}
}

func TestWarmImageOfGoSource(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	out := s.Shell(`guesthand new hello --lang go; cd hello
		guesthand build main.go -o hello.wasm
		guesthand invoke hello.wasm --payload Grace --save grace.txt
		guesthand test hello.wasm --warm
		guesthand build main.go -o hello.wasm`)
	if !strings.Contains(out, "hello.samples: ") || strings.Count(out, "a warm image from 2 samples") != 2 {
		t.Errorf("the build has not kept the warm image:\n%s", out)
	}
}

func TestBuildChecksTheWarmImageAgain(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("job.js", "export default (m) => m.json().coupon")
	s.Must("build", "job.js")
	s.Says("invoke job.wasm --payload { --save broken.json", 1, "nothing is saved")
	s.Must("invoke", "job.wasm", "--payload", `{"coupon": "A"}`, "--save", "a.json")
	s.Must("invoke", "job.wasm", "--payload", `{"coupon": "B"}`, "--save", "b.json")
	s.Must("test", "job.wasm", "--warm")
	s.Says("build job.js -o other.wasm", 0, "a warm image from 2 samples")
	s.Write("other.samples", "")
	s.Says("build job.js -o other.wasm", 0, "no warm image from other.samples", "damaged")
	s.Says("build job.js --no-start", 0, "no warm image from job.samples", "cannot be checked")

	// Only a variation shows this fault, and a host tries none.
	s.Write("job.js", "let last; export default (m) => (last = m.json().coupon ?? last)")
	s.Says("build job.js", 0, "no warm image from job.samples", "without coupon")
	if bytes.Contains(readIn(t, s, "job.wasm"), readIn(t, s, "job.samples")) {
		t.Error("the module has the refused samples")
	}
	s.Write("job.js", "let runs = 0; export default () => { while (runs > 1); runs++ }")
	s.Write("config.toml", sitetest.Quiet+"[handlers.job]\nstart_timeout = '5s'")
	s.Says("build job.js", 1, "start_timeout")
}

func TestWarmRefusalNamesTheLine(t *testing.T) {
	t.Parallel()
	for file, tt := range map[string]struct{ script, library, code, line string }{
		"job.js": {"import { use } from 'sdk';\nexport default (m) => use(m.text === 'show');", "node_modules/sdk/index.js",
			"let id;\nexport const use = (show) => { id ??= crypto.randomUUID(); return show ? id : ''; };", "sdk/index.js:2"},
		"job.py": {"import sdk\ndef handle(m): return sdk.use(m.text == 'show')", "packages/sdk/__init__.py",
			"import functools, uuid\nown = functools.cache(lambda: str(uuid.uuid4()))\ndef use(show): return own()[:36 * show]", "sdk/__init__.py:2"},
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, sitetest.Quiet)
			s.Write(file, tt.script)
			s.Write(tt.library, tt.code)
			s.Write("payloads/a.txt", "a")
			s.Write("payloads/b.txt", "b")
			s.Must("build", file)
			allow := fmt.Sprintf("random_at_start = [%q]", tt.line)
			s.Says("test job.wasm --warm", 1, "drawn by "+file+":2 through sdk ("+tt.line+")", allow)
			s.Write("config.toml", sitetest.Quiet+"[handlers.job]\n"+allow)
			s.Says("test job.wasm --warm", 0, "a warm image from 2 samples")
			s.Write("payloads/c.txt", "show")
			s.Says("test job.wasm --warm", 1, "changes the result")
		})
	}
}

// Some SDKs close their clients when Python ends, which in a fresh instance is after each message.
func TestWarmImageKeepsFinalizers(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.job]\nstart_timeout = '5m'\n")
	s.Write("job.py", `import weakref
client = {"state": "open"}
def handle(m): return client["state"]
weakref.finalize(handle, lambda: print("closing", client.pop("state")))`)
	s.Must("build", "job.py")
	s.Write("payloads/a.txt", "a")
	s.Write("payloads/b.txt", "b")
	s.Says("test job.wasm --warm", 0, "a warm image from 2 samples")
	s.Says("invoke job.wasm", 0, "closing open")
}
