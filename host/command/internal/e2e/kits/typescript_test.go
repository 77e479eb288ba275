package kits_test

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// typeScriptProject makes the project job, and returns a function that runs commands in it. Links take the place of npm install.
func typeScriptProject(t *testing.T) (s *sitetest.Site, run func(commands string) string) {
	t.Helper()
	libraries := sitetest.Provided(t, "GUESTHAND_TEST_KITS_NPM")
	s = sitetest.New(t, sitetest.Quiet+"[handlers.job]\nhttp = { allow = [\"shop.invalid\"] }\nsend = [\"q\"]\nkv = {}\n")
	s.Must("new", "job", "--lang", "typescript")
	run = func(commands string) string {
		t.Helper()
		return s.Shell("cd job\n"+commands, "MODULES="+libraries+"/node_modules", "ROOT="+hosttest.Root(), "NO_COLOR=1",
			"DATA="+hosttest.Root()+"/host/command/internal/e2e/testdata/kits/typescript")
	}
	run(`mkdir -p node_modules/@types; ln -s ../guesthand "$MODULES"/[a-z]* "$MODULES"/.bin node_modules; ln -s "$MODULES"/@types/node node_modules/@types`)
	return s, run
}

// The unit tests of a new project need no npm install. A saved message runs without an edit, and its failure shows the stack.
func TestNewScriptProjectsHaveTests(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("no npm here")
	}
	for lang, source := range map[string]string{"javascript": "handler.js", "typescript": "handler.ts"} {
		s := sitetest.New(t, sitetest.Quiet)
		s.Must("new", "job", "--lang", lang)
		s.Shell("cd job; npm test")
		s.Write("job/"+source, `import { permanent } from "guesthand"; export default (m) => { throw permanent(m.text); };`)
		out := s.Shell(`cd job; ./build.sh; printf "no tea" > payloads/letter; ! node --test --test-name-pattern letter; ! grep -c no-network job.wasm`)
		if !strings.Contains(out, "got permanent, no tea") || !strings.Contains(out, source+":1:") {
			t.Errorf("%s: the test of a new sample lacks the handler's error or line:\n%s", lang, out)
		}
	}
}

func TestTypeScriptKit(t *testing.T) {
	t.Parallel()
	s, run := typeScriptProject(t)
	run(`cp "$DATA"/shop.ts "$DATA"/total.ts "$DATA"/kit.test.mjs .; npm run check; rm payloads/*; cp "$DATA"/expected.json payloads`)
	var entries map[string]any
	if err := json.Unmarshal(sitetest.Testdata(t, "kits/typescript/expected.json"), &entries); err != nil {
		t.Fatal(err)
	}
	for name := range entries {
		step, _, _ := strings.Cut(name, ".")
		s.Write("job/payloads/"+name, step)
	}
	run(`guesthand build shop.ts -o job.wasm; guesthand test job.wasm --json > tested.jsonl || [ $? = 1 ]
		node --test kit.test.mjs
		node_modules/.bin/vitest run --no-cache kit.test.mjs`)
}

// sdk brings a project that has only guesthand.d.ts up to date. Its types work without Node's, and beside them.
func TestTypeScriptTypes(t *testing.T) {
	t.Parallel()
	_, run := typeScriptProject(t)
	run(`cp "$DATA"/web.ts "$DATA"/node.ts .; npm run check
		rm -r guesthand handler.test.ts; cp "$ROOT"/abi/guest/javascript/guesthand.d.ts .; guesthand sdk --lang typescript
		ln -sfn "$MODULES"/types-node-24 node_modules/@types/node; ln -sfn "$MODULES"/types-node-24/node_modules/undici-types node_modules
		npm run check
		rm node.ts; sed -i.old 's/"node"//' tsconfig.json; echo 'export const init: RequestInit = { body: { a: 1 } };' > lenient.ts
		guesthand sdk --lang typescript; npm run check
		rm node_modules/@types/node; guesthand sdk --lang typescript; npm run check
		rm guesthand.d.ts; echo 'import "guesthand/globals";' > globals.ts; npm run check -- --skipLibCheck false`)
}

// An application that uses only the client keeps Node's types, although its tsc reads every file of the copy.
func TestTypeScriptApplication(t *testing.T) {
	t.Parallel()
	_, run := typeScriptProject(t)
	run(`rm *.ts; echo '{"compilerOptions": {"module": "nodenext", "types": ["node"], "strict": true, "noEmit": true}}' > tsconfig.json
		echo 'import { Client } from "guesthand/client"; process.stdout.write(Client.name + performance.mark("a"));' > app.ts; npm run check`)
}
