package native_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The libraries pass their own tests in a handler, except those in testdata/python/suites/known.
func TestOwnSuites(t *testing.T) {
	environment := fromMake(t, "GUESTHAND_TEST_SUITES")
	s, _ := sitetest.NewDatabaseSite(t, "SELECT", "[handlers.suite]\nsql = 'main'\nmemory = '1GiB'\n"+patient)
	project(s, "suites", environment)
	if err := os.CopyFS(filepath.Join(s.Dir, "suites"), os.DirFS(filepath.Join(environment, "suites"))); err != nil {
		t.Fatal(err)
	}
	s.Must("build", "runner.py", "-o", "suite.wasm", "--no-start", "--include", "suites", "--include", "known")
	for library, minimum := range map[string]int{"pydantic_core": 5000, "cryptography": 2000, "lxml": 1200, "psycopg2": 400} {
		t.Run(library, func(t *testing.T) {
			got := sitetest.Lines[struct {
				Passed, Failed, Skipped int
				Surprises               []string
			}](t, invoke(t, s, "suite.wasm", "--commit", "--payload", library))[0]
			t.Logf("%d pass, %d fail, %d are skipped", got.Passed, got.Failed, got.Skipped)
			if got.Passed < minimum {
				t.Errorf("want at least %d to pass", minimum)
			}
			for _, surprise := range got.Surprises {
				t.Error(surprise)
			}
		})
	}
}
