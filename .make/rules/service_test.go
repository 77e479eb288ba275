package rules_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The unit allows the calls with which the host keeps a compiler from taking its processor time and memory.
func TestUnitAllowsWhatTheHostCalls(t *testing.T) {
	tool, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("no systemd-analyze in PATH: the unit's system calls are not checked")
	}
	out, err := exec.CommandContext(t.Context(), tool, "syscall-filter").Output()
	if err != nil {
		t.Fatal(err)
	}
	groups := map[string][]string{}
	group := ""
	for line := range strings.Lines(string(out)) {
		if word := strings.TrimSpace(line); strings.HasPrefix(line, "@") {
			group = word
		} else {
			groups[group] = append(groups[group], word)
		}
	}
	for _, call := range []string{"setpriority", "setpgid", "memfd_create", "madvise", "getrusage"} {
		var has func(string) bool
		has = func(name string) bool { return name == call || name != "" && slices.ContainsFunc(groups[name], has) }
		allowed := false
		for line := range strings.Lines(read(t, deploy+"guesthand.service")) { // the last line that has the call decides
			list, filter := strings.CutPrefix(line, "SystemCallFilter=")
			list, denies := strings.CutPrefix(list, "~")
			if filter && slices.ContainsFunc(strings.Fields(list), has) {
				allowed = !denies
			}
		}
		if !allowed {
			t.Errorf("the unit forbids %s", call)
		}
	}
}

// The Debian package stops the service when it is removed, and only then.
func TestRemovalStopsTheService(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Skip("no sh in PATH")
	}
	// This machine's own services must stay as they are.
	script := "systemctl() { echo \"$@\"; }\n" + strings.ReplaceAll(read(t, deploy+"debian.prerm"), "/run/systemd/system", ".")
	file := filepath.Join(t.TempDir(), "prerm")
	if err := os.WriteFile(file, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	for action, want := range map[string]string{"remove": "stop guesthand.service\n", "upgrade": ""} {
		if out, err := exec.CommandContext(t.Context(), sh, file, action).CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("%s: %q, %v", action, out, err)
		}
	}
}
