package sending_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// project is a folder outside the checkout, with the files of testdata/sending and the packages of a release.
type project struct {
	*sitetest.Site
	env []string
}

func newProject(t testing.TB, env ...string) *project {
	t.Helper()
	p := &project{sitetest.New(t, sitetest.PlainConfig), append([]string{"ROOT=" + hosttest.Root()}, env...)}
	p.run(`cp -r "$ROOT"/host/command/internal/e2e/testdata/sending/* . && rm package*.json
		go run -C "$ROOT" ./.make/packages 1.2.3 "$PWD"`)
	return p
}

func (p *project) run(commands string, env ...string) string {
	p.T.Helper()
	return p.Shell(commands, append(env, p.env...)...)
}

func (p *project) greets(commands string) {
	p.T.Helper()
	if out := p.run(commands); !strings.HasSuffix(out, "Hello, Ada\n") {
		p.T.Errorf("%s printed %q, want Hello, Ada", commands, out)
	}
}

// pythonProject has the wheel installed. Its $PYTHON has Django.
func pythonProject(t testing.TB, env ...string) *project {
	t.Helper()
	python := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_MOVING"), "bin", "python")
	p := newProject(t, env...)
	p.run("python3 -m pip install --quiet --no-index --disable-pip-version-check --target installed guesthand-*.whl")
	p.env = append(p.env, "PYTHON="+python, "PYTHONPATH="+filepath.Join(p.Dir, "installed"))
	return p
}

// nodeProject has the npm package installed, beside Express and TypeScript.
func nodeProject(t testing.TB, env ...string) *project {
	t.Helper()
	libraries := sitetest.Provided(t, "GUESTHAND_TEST_SENDING")
	p := newProject(t, env...)
	p.Write("package.json", "{}")
	p.run(`npm install --offline --no-audit --no-fund --no-update-notifier --cache .npm ./guesthand-*.tgz
		ln -s "$LIBRARIES"/node_modules/* node_modules/`, "LIBRARIES="+libraries)
	return p
}

// A handler in TypeScript has its SDK, types and test helper from the package. The types go together with Node's.
func TestHandlerFromNPMPackage(t *testing.T) {
	t.Parallel()
	nodeProject(t).greets(`node node_modules/typescript/bin/tsc --strict --skipLibCheck --module nodenext --lib es2023 --types node application/*.mts
		guesthand build application/greet.mts -o greet.wasm
		node application/greet.test.mjs`)
}

// Files that an application shares with its handlers import the client, so that must work in a handler.
func TestClientCanBeImportedInHandler(t *testing.T) {
	t.Parallel()
	p := pythonProject(t)
	p.Write("greet.py", "from guesthand.client import Client\njobs = Client()\ndef handle(message): return 'Hello, ' + message.text\n")
	if out := p.run("guesthand build greet.py && guesthand invoke greet.wasm --payload Ada"); !strings.Contains(out, "Hello, Ada") {
		t.Errorf("the handler printed %q, want Hello, Ada", out)
	}
}

// Cargo installs the crate and runs the test. The rustc that has the target for WASI may be too old for this Cargo, so
// it builds the module by itself.
func TestHandlerFromCrate(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("cargo"); err != nil {
		t.Skip("no cargo here")
	}
	if _, err := exec.LookPath("cc"); err != nil {
		t.Skip("no cc here, with which rustc links the crate's test")
	}
	p := newProject(t, "FOR_WASI="+rustForWASI(t), "CARGO_TARGET_DIR=target")
	p.Write("Cargo.toml", "[package]\nname = \"greet\"\nversion = \"0.1.0\"\nedition = \"2021\"\n[lib]\npath = \"application/greet.rs\"\n")
	p.Write("sending.toml", sitetest.Quiet+"[handlers.greet]\nsend = ['q']\n")
	out := p.run(`tar xzf guesthand-*.crate && cargo add --offline --path guesthand-*/
		$FOR_WASI --crate-type rlib --crate-name guesthand guesthand-1.2.3/src/lib.rs
		$FOR_WASI --crate-type cdylib --extern guesthand=libguesthand.rlib -C strip=symbols application/greet.rs
		cargo test --offline --lib`)
	if !strings.Contains(out, "1 passed") {
		t.Errorf("cargo printed %s\nwant 1 passed", out)
	}
}

// rustForWASI returns the command of a rustc that can build handlers.
func rustForWASI(t *testing.T) string {
	for _, rustc := range []string{"rustc", "/usr/bin/rustc"} {
		if command := sitetest.RustForWASI(t, rustc); command != "" {
			return command
		}
	}
	t.Skip("no rustc with a target and a linker for WASI is here")
	return ""
}
