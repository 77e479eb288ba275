package authoring_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
)

// lateScripts import a module for the payload "late", fill a table once for "table", and compute for any other.
var lateScripts = []struct{ file, source, module, moduleSource, late, table string }{
	{"job.py", `import functools
def words(): return [str(n) for n in range(100_000)]
table = functools.cache(words)
def handle(message):
    if message.text == "late":
        import heavy
        return len(heavy.WORDS)
    return len(table() if message.text == "table" else words())
`, "heavy.py", "WORDS = [str(n) for n in range(100_000)]\n", "importing heavy at job.py:6", "job.py:2"},
	// The name of this file is also markup.
	{"job.js", `let table;
const words = () => Array.from({ length: 100000 }, (_, n) => String(n));
export default async function (message) {
  if (message.text === "late") return (await import("./<i>heavy.js")).words.length;
  return (message.text === "table" ? (table ??= words()) : words()).length;
}
`, "<i>heavy.js", "export const words = Array.from({ length: 100000 }, (_, n) => String(n));\n", "importing <i>heavy.js at job.js:4", "job.js:2"},
}

type withFirstUse struct {
	Payload  string
	FirstUse *firstuse.Finding `json:"first_use"`
}

func TestFirstUseIsShown(t *testing.T) {
	t.Parallel()
	for _, script := range lateScripts {
		t.Run(script.file, func(t *testing.T) {
			address := drivertest.FreeAddress(t)
			s := sitetest.New(t, strings.Replace(sitetest.PlainConfig, "none", address, 1)+
				"[limits]\nstart_timeout = '2m'\n[handlers.reused]\ninstances = 'reuse'\n[handlers.lasting]\ndurable = true\n")
			s.Write(script.file, script.source)
			s.Write(script.module, script.moduleSource)
			s.BuildFor(script.file, "job")
			if err := os.Mkdir(filepath.Join(s.Dir, "payloads"), 0o700); err != nil {
				t.Fatal(err)
			}
			for _, payload := range []string{"late", "table", "usual"} {
				s.Write("payloads/"+payload, payload)
			}
			const remedy = ". Import it at the top level, or make a warm image: guesthand test "

			s.Says("profile handler.wasm --payload late --runs 2", 0, "is first use, above all "+script.late+remedy+"handler.wasm --warm")
			got := sitetest.Lines[withFirstUse](t, s.Must("profile", "handler.wasm", "--payload", "table", "--json"))[0].FirstUse
			if got == nil || got.Place != script.table {
				t.Errorf("profile finds %v, want first use at %s", got, script.table)
			}
			s.Says("test handler.wasm", 0, "slow  ", "is first use")
			for _, line := range sitetest.Lines[withFirstUse](t, s.Must("test", "handler.wasm", "--json")) {
				if (line.FirstUse == nil) != (line.Payload == "usual") {
					t.Errorf("for %s, test finds %v", line.Payload, line.FirstUse)
				}
			}
			isSilent := func(command string) {
				if out, stderr, status := s.Do(strings.Fields(command)...); status != 0 || strings.Contains(out+stderr, "first use") {
					t.Errorf("%s: status %d, want 0 and no advice in\n%s%s", command, status, out, stderr)
				}
			}
			isSilent("test handler.wasm --job reused")
			if _, stderr, _ := s.Do("test", "handler.wasm", "--job", "lasting"); !strings.Contains(stderr, "top level") || strings.Contains(stderr, "warm") {
				t.Errorf("for a durable handler, want advice without a warm image in\n%s", stderr)
			}

			p := s.Start()
			s.AwaitLoaded("job")
			s.Must("send", "q", "job", "--payload", "late", "--wait")
			s.Says("versions job", 0, script.late+remedy+"job.wasm --warm")
			t.Run("page", func(t *testing.T) {
				sitetest.Browse(t, "http://"+address+"/#/handlers/job").Sees("is first use, above all " + script.late + remedy)
			})
			p.Stop()

			if err := os.Remove(filepath.Join(s.Dir, "payloads", "usual")); err != nil {
				t.Fatal(err)
			}
			isSilent("test handler.wasm --warm")
			isSilent("profile handler.wasm --payload late")
		})
	}
}
