package sitetest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Shown returns the output of the commands and of the API.
func (s *Site) Shown(ids ...string) string {
	var b strings.Builder
	commands := [][]string{{"runs"}, {"queues"}, {"check"}, {"dead", "list", "q"}}
	for _, id := range ids {
		commands = append(commands, []string{"dead", "show", "q", id}, []string{"runs", "--id", id})
	}
	for _, args := range commands {
		for _, more := range [][]string{nil, {"--json"}} {
			out, stderr, _ := s.Do(append(slices.Clone(args), more...)...)
			b.WriteString(out + stderr)
		}
	}
	paths := []string{"/", "/metrics", "/healthz", "/readyz", "/v1/overview", "/v1/setup", "/v1/queues", "/v1/handlers", "/v1/runs", "/v1/queues/q/dead"}
	for _, id := range ids {
		paths = append(paths, "/v1/messages/"+id)
	}
	for _, path := range paths {
		text, err := s.Get(path)
		if err != nil {
			s.T.Errorf("%s: %v", path, err)
		}
		b.WriteString(text)
	}
	return b.String()
}

// Stored returns the contents of the data directory, without compiled modules.
func (s *Site) Stored() string {
	s.T.Helper()
	var b strings.Builder
	err := filepath.WalkDir(filepath.Join(s.Dir, "data"), func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		b.Write(data)
		return err
	})
	if err != nil {
		s.T.Fatal(err)
	}
	return b.String()
}
