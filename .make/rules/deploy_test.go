package rules_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const deploy = ".packaging/"

// systemd accepts the unit. The test replaces the binary's path with one that exists.
func TestUnit(t *testing.T) {
	tool, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("no systemd-analyze in PATH: the unit is not verified")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	unit := read(t, deploy+"guesthand.service")
	if !strings.Contains(unit, "ExecStart=/usr/local/bin/guesthand run\n") {
		t.Error("the unit does not start /usr/local/bin/guesthand run")
	}
	file := filepath.Join(t.TempDir(), "guesthand.service")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(unit, "/usr/local/bin/guesthand", self)), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), tool, "verify", "--man=no", file).CombinedOutput()
	if err != nil || len(out) != 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
	if out, err := exec.CommandContext(t.Context(), tool, "security", "--offline=true", "--threshold=20", file).CombinedOutput(); err != nil {
		t.Errorf("the unit is exposed to more than 2.0 of 10: %v\n%s", err, out)
	}
}

// Prometheus accepts the alerts, and their own tests pass.
func TestAlerts(t *testing.T) {
	tool := os.Getenv("GUESTHAND_TEST_PROMTOOL")
	if tool == "" {
		t.Skip("GUESTHAND_TEST_PROMTOOL is not set: the alerts are not checked")
	}
	for _, args := range [][]string{{"check", "rules", "alerts.yaml"}, {"test", "rules", "alerts_test.yaml"}} {
		c := exec.CommandContext(t.Context(), tool, args...)
		c.Dir = filepath.Join(root, deploy)
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

var (
	metricUsed = regexp.MustCompile(`\bguesthand_([a-z_]+)`)
	alertName  = regexp.MustCompile(`(?m)^ *- alert: (\S+)$`)
)

// The host has every metric that the alerts use, and docs/operating/monitoring.md says what to do about each
// alert.
func TestAlertsAreExplained(t *testing.T) {
	rules := read(t, deploy+"alerts.yaml")
	code := read(t, "host/internal/store/metrics/metrics.go") + read(t, "host/internal/store/metrics/state.go") +
		read(t, "host/internal/store/metrics/databases.go") + read(t, "host/internal/store/metrics/waits.go")
	var literals []string // features give their metrics whole names
	for _, s := range sources(t) {
		if strings.HasPrefix(s.file, "host/") && !strings.HasSuffix(s.file, "_test.go") {
			literals = append(literals, s.strings...)
		}
	}
	for _, m := range metricUsed.FindAllStringSubmatch(rules, -1) {
		if !strings.Contains(code, `"`+m[1]+`"`) && !slices.Contains(literals, `"`+m[0]+`"`) {
			t.Errorf("alerts.yaml uses %s, which the host does not have", m[0])
		}
	}
	guide := read(t, "docs/reference/operating.md")
	alerts := alertName.FindAllStringSubmatch(rules, -1)
	if len(alerts) == 0 {
		t.Fatal("no alert found")
	}
	for _, m := range alerts {
		if !strings.Contains(guide, "| `"+m[1]+"` |") {
			t.Errorf("docs/reference/operating.md does not say what to do about %s", m[1])
		}
	}
}

var goDirective = regexp.MustCompile(`(?m)^go (\d+\.\d+)`)

// The parts of the Dockerfile that need no container engine: the paths and the Go version.
func TestDockerfile(t *testing.T) {
	file := read(t, deploy+"Dockerfile")
	want := "FROM golang:" + goDirective.FindStringSubmatch(read(t, "go.mod"))[1] + " AS build\n"
	if !strings.Contains(file, want) {
		t.Errorf("the Dockerfile does not build with go.mod's Go: %s", want)
	}
	for _, line := range []string{"\nFROM scratch\n", "CGO_ENABLED=0 go build", "\nUSER 65532:65532\n", "-X main.version=", "ca-certificates.crt"} {
		if !strings.Contains(file, line) {
			t.Errorf("the Dockerfile lacks %q", line)
		}
	}
	for _, m := range regexp.MustCompile(`COPY --from=build (?:--chown=\S+ )?(/out/\S+)`).FindAllStringSubmatch(file, -1) {
		if strings.Count(file, m[1]) < 2 {
			t.Errorf("the Dockerfile copies %s, which its first stage does not create", m[1])
		}
	}
}
