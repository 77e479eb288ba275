package kits_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

const pythonHandler = `import httpx
import requests

import guesthand


def handle(message: guesthand.Message) -> str:
    if message.ended_cohort:
        return "".join(member.result.decode() for member in guesthand.cohort_members(message.ended_cohort["id"]))
    if message.text == "bug":
        prices: dict[str, str] = {}
        return prices["tea"]
    return requests.post(URL, data=message.text, timeout=20).text + httpx.get(URL).text
`

func TestPythonKit(t *testing.T) {
	t.Parallel()
	bin := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_KIT_PYTHON"), "bin")
	listener := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/unmocked" {
			t.Errorf("the real server got %s %s", r.Method, r.URL)
		}
		io.Copy(io.Discard, r.Body)
		io.WriteString(w, "real")
	}))
	defer listener.Close()
	s := sitetest.New(t, "")
	s.Must("new", "shop", "--lang", "python")
	shell := func(commands string) string {
		t.Helper()
		return s.Shell("cd shop; unset http_proxy https_proxy all_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY; PATH=$BIN:$PATH\n"+commands,
			"BIN="+bin, "LISTENER="+listener.URL)
	}
	wantIn(t, shell("python -W error -m unittest -v"), "test_busy_txt", "Ran 4 tests")

	s.Write("shop/handler.py", pythonHandler+"\n\nURL = '"+listener.URL+"'\n")
	shell("rm payloads/*")
	s.Write("shop/payloads/hello.txt", "Ada")
	s.Write("shop/payloads/end", "")
	s.Write("shop/payloads/expected.json", `{"end": {"members": [{"result": "a"}, {"result": [1]}], "result": "a[1]"},
		"hello.txt": {"http": [{"method": "POST", "sent": "Ada", "body": "a"}, {"body": "b"}], "result": "ab"}}`)
	wantIn(t, shell("python -m unittest -k TestSamples; python -m mypy --strict ."), "Ran 2 tests", "Success")

	s.Write("shop/payloads/dead-1.txt", "bug")
	wantIn(t, shell("! python -m unittest -k dead_1"), `return prices["tea"]`, "KeyError: 'tea'")
	wantIn(t, shell(`! echo 'p "at", prices' | python -m pytest -k dead_1 --pdb`), "('at', {})")

	s.Write("shop/test_kit.py", string(sitetest.Testdata(t, "kits/python/test_kit.py")))
	shell("python -m pytest -q test_kit.py")
}

func TestPythonConstraints(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "")
	constraints := s.Must("sdk", "--constraints")
	wantIn(t, constraints, "\nregex==", "\npydantic==", "\npsycopg2-binary==", "\npillow<=")
	s.Says("sdk --constraints --lang go", sitetest.ExitUsage, "is for Python")

	s.Must("new", "shop", "--lang", "python")
	read := func(file string) string {
		text, err := os.ReadFile(filepath.Join(s.Dir, "shop", file))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	pyproject := read("pyproject.toml")
	wantIn(t, pyproject, `"regex==`)
	s.Write("shop/pyproject.toml", strings.Replace(pyproject, `"regex==`, `"regex==1`, 1))
	s.Write("shop/guesthand/constraints.txt", "")
	s.Must("sdk", "shop", "--lang", "python")
	if got, want := read("pyproject.toml")+read("guesthand/constraints.txt"), pyproject+constraints; got != want {
		t.Errorf("sdk has left these constraints:\n%s\nwant:\n%s", got, want)
	}
}

// A module has no test kit, and says where a breakpoint stops.
func TestPythonBreakpointInTheSandbox(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("h.py", "import importlib.util, pdb\ndef handle(m):\n    breakpoint()\n    pdb.set_trace()\n"+
		"    return f\"kit: {importlib.util.find_spec('guesthand._kit')}\"")
	s.Must("build", "h.py")
	s.Says("invoke h.wasm --payload a", 0, "breakpoint at h.py:3 does not stop", "h.py:4", "python3 -m unittest", "kit: None")
}
