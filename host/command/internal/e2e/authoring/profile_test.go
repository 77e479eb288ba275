package authoring_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/profiles"
)

// rowOf returns a zero Row if there is none of this name.
func rowOf(rows []*profiles.Row, name string) profiles.Row {
	for _, r := range rows {
		if strings.TrimPrefix(r.Name, "main.") == name {
			return *r
		}
	}
	return profiles.Row{}
}

// profiled returns a site in which job.wasm is built from a file of testdata/profile.
func profiled(t *testing.T, file, settings string) (s *sitetest.Site, source string) {
	s = sitetest.New(t, sitetest.Quiet+"[handlers.job]\nstart_timeout = '2m'\n"+settings)
	source = string(sitetest.Testdata(t, "profile/"+file))
	if file == "main.go" {
		s.Write("job.wasm", string(sitetest.BuildGuest(t, "profile", "-ldflags=-s -w")))
	} else {
		s.Write(file, source)
		s.Must("build", file, "-o", "job.wasm", "--no-start")
	}
	return s, source
}

// In each handler, heavy does four times the work of light, most of it in a library.
func TestProfile(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ file, library, settings string }{
		{"main.go", "sort", ""},
		{"main.go", "sort", "optimize = false"},
		{"handler.ts", "guesthand", ""},
		{"handler.ts", "guesthand", "instances = 'reuse'"},
		{"handler.py", "textwrap", ""},
	} {
		t.Run(tt.file+" "+tt.settings, func(t *testing.T) {
			s, source := profiled(t, tt.file, tt.settings)
			r := sitetest.Lines[profiles.Report](t, s.Must("profile", "job.wasm", "--runs", "5", "--json", "-o", "job.pprof"))[0]
			heavy, light := rowOf(r.Functions, "heavy"), rowOf(r.Functions, "light")
			if heavy.CPU < r.CPU/2 || light.CPU == 0 || heavy.CPU < 2*light.CPU || heavy.Self > heavy.CPU/2 {
				t.Errorf("of %.1f ms: %+v and %+v, want four fifths and one", r.CPU, heavy, light)
			}
			line := 1 + strings.Count(source[:strings.Index(source, " heavy()")], "\n")
			if !heavy.Own || filepath.Base(heavy.File) != tt.file || heavy.Line != line {
				t.Errorf("%+v, want the author's function in %s:%d", heavy, tt.file, line)
			}
			if library := rowOf(r.Packages, tt.library); library.CPU < r.CPU/2 || library.Self == 0 || library.Own {
				t.Errorf("of %.1f ms, the package %s has %+v, want much more", r.CPU, tt.library, library)
			}
			if rowOf(r.Functions, "prepare").CPU > 0 {
				t.Error("the profile of a message has the start")
			}
			checkPprof(t, filepath.Join(s.Dir, "job.pprof"), heavy.Name, 5*heavy.CPU)
			s.Says("profile job.wasm --start", 0, "Your functions", "prepare  ")
		})
	}
}

func checkPprof(t *testing.T, file, function string, wantMS float64) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p, err := profile.ParseData(data)
	if err != nil {
		t.Fatal(err)
	}
	got := 0.0
	for _, s := range p.Sample {
		if slices.ContainsFunc(s.Location, func(l *profile.Location) bool { return l.Line[0].Function.Name == function }) {
			got += float64(s.Value[0]) / 1e6
		}
	}
	if got < 0.99*wantMS || got > 1.01*wantMS {
		t.Errorf("the file has %.2f ms for %s, want %.2f", got, function, wantMS)
	}
}

func TestProfileOfWaitsAndFailures(t *testing.T) {
	t.Parallel()
	s, _ := profiled(t, "handler.py", "")
	r := sitetest.Lines[profiles.Report](t, s.Must("profile", "job.wasm", "--json"))[0]
	if sleeper := rowOf(r.Functions, "zögern"); sleeper.Waiting <= sleeper.CPU {
		t.Errorf("%+v, want a function that waits", sleeper)
	}
	s.Says("profile job.wasm --payload forever --timeout 3s --runs 9", sitetest.ExitNotFine, "heavy  ", "run 1 ended with retry: deadline")
	s.Says("profile job.wasm --runs 0", sitetest.ExitUsage, "at least 1")
}
