package rules_test

import (
	"net/netip"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// barrier is the package that keeps tests on loopback.
const barrier = "host/internal/base/loopbacktest"

// The tests of every package that can open a connection put up the barrier.
func TestTestsAreConfined(t *testing.T) {
	dirs := append(testsWithNet(t), ".make/peers") // another module
	if !slices.Contains(dirs, "host/internal/sandbox/egress") {
		t.Fatalf("found only the tests of %q", dirs)
	}
	files := treeFiles(t)
	for _, dir := range dirs {
		var text strings.Builder
		for _, file := range files {
			if path.Dir(file) == dir && strings.HasSuffix(file, "_test.go") {
				text.WriteString(read(t, file))
			}
		}
		if rule := mainBreaks(text.String()); rule != "" && dir != barrier {
			t.Errorf("the tests of %s link package net, so %s", dir, rule)
		}
	}
}

// testsWithNet returns the folders whose test binary links package net.
func testsWithNet(t *testing.T) (dirs []string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-e", "-test", "-f",
		`{{range .Deps}}{{if eq . "net"}}{{println $.ImportPath}}{{end}}{{end}}`, "./...")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		if pkg, ok := strings.CutSuffix(line, ".test\n"); ok {
			dirs = append(dirs, strings.TrimPrefix(pkg, module+"/"))
		}
	}
	return dirs
}

var (
	testMain   = regexp.MustCompile(`(?m)^func TestMain\(m \*testing\.M\) \{(?: .*\}$|\n(?s:.*?)^\})`)
	confines   = regexp.MustCompile(`^.*?\{\s*(?://.*\s*)*.*loopbacktest\.Confine\(m\)`)
	lostStatus = regexp.MustCompile(`(?m)(?:^\s*|\{ )[\w.()]+\.Run\(\)(?: \})?$`)
)

// mainBreaks returns the rule that the TestMain in a package's tests breaks, or "".
func mainBreaks(text string) string {
	main := testMain.FindString(text)
	switch {
	case !confines.MatchString(main):
		return "they need a TestMain that starts with the barrier, such as: " +
			"func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }"
	case lostStatus.MatchString(main):
		return "their TestMain must pass the result of Run to os.Exit, or a refusal does not fail the run"
	}
	return ""
}

func TestMainRule(t *testing.T) {
	for body, ok := range map[string]bool{
		"{ os.Exit(loopbacktest.Confine(m).Run()) }":                               true,
		"{\n\t// Why.\n\ttests := loopbacktest.Confine(m)\n\tverify(tests)\n}":     true,
		"{ os.Exit(m.Run()) }\nfunc other() {\n\tloopbacktest.Confine(m)\n}":       false,
		"{\n\tchild()\n\tos.Exit(loopbacktest.Confine(m).Run())\n}":                false,
		"{ loopbacktest.Confine(m).Run() }":                                        false,
		"{\n\ttests := loopbacktest.Confine(m)\n\ttests.Run()\n}":                  false,
		"{\n\ttests := loopbacktest.Confine(m)\n\tcode := tests.Run()\n\tend()\n}": true,
	} {
		if rule := mainBreaks("func TestMain(m *testing.M) " + body + "\n"); (rule == "") != ok {
			t.Errorf("%s: allowed is %v, want %v", body, rule == "", ok)
		}
	}
}

var bareDial = regexp.MustCompile(`net\.Dialer\{|var \w+ (?:net|tls)\.Dialer|new\((?:net|tls)\.Dialer\)|\b(?:net|tls)\.Dial(?:Timeout|TCP|UDP|IP)?\(`)

// Every dialer of the host has the barrier behind it. host/admin only dials its Unix socket.
func TestHostDialersAreConfined(t *testing.T) {
	for _, s := range sources(t) {
		if !inHost(s.file) || strings.HasSuffix(s.file, "_test.go") || underAny(s.file, []string{barrier, "host/admin"}) {
			continue
		}
		text := strings.ReplaceAll(read(t, s.file), "dialer.Confined(&net.Dialer{", "")
		if found := bareDial.FindString(text); found != "" {
			t.Errorf("%s has %s; write dialer.Confined(&net.Dialer{...}), so that its tests cannot leave loopback", s.file, found)
		}
	}
}

var (
	brokerURL = regexp.MustCompile(`\b(?:nats|tls|wss?|amqps?|rediss?|postgres|postgresql)://[^\s"'/]+`)
	ipAddress = regexp.MustCompile(`\d+(?:\.\d+){3}|[0-9a-f]*:[0-9a-f]*:[0-9a-f:]+`)
)

// The barrier stops a broker's client at the name that it looks up. So tests give it no IP address but loopback.
func TestBrokersInTestsAreOnLoopback(t *testing.T) {
	for _, file := range treeFiles(t) {
		dir := path.Dir(file)
		if !strings.HasSuffix(file, "_test.go") && !strings.HasSuffix(dir, "test") && !strings.Contains(file, "/testdata/") && file != "config.toml" {
			continue
		}
		for _, url := range brokerURL.FindAllString(read(t, file), -1) {
			for _, text := range ipAddress.FindAllString(url, -1) {
				if addr, err := netip.ParseAddr(text); err == nil && !addr.IsLoopback() {
					t.Errorf("%s has the broker %s; use loopback, or a name that ends in .example", file, url)
				}
			}
		}
	}
}
