package manual_test

import (
	"debug/buildinfo"
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The programs in the archive and in the Debian package start, find a valid configuration, and have the manual and the licences.
func TestRelease(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the script needs GNU tar")
	}
	for _, tool := range []string{"bash", "git", "dpkg-deb"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("no %s here", tool)
		}
	}
	dist := t.TempDir()
	sh := func(command string) string {
		t.Helper()
		c := exec.CommandContext(t.Context(), "bash", "-euc", command)
		c.Dir = dist
		// Without -trimpath, the build uses the packages that this test was built from.
		c.Env = append(os.Environ(), "FLAGS=", "TARGETS=linux/"+runtime.GOARCH, "CGO_ENABLED=0",
			"DPKG_DEB_COMPRESSOR_LEVEL=1")
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s\n%v\n%s", command, err, out)
		}
		return string(out)
	}
	script, err := filepath.Abs(sitetest.Root + ".make/release")
	if err != nil {
		t.Fatal(err)
	}
	sh(script + " " + dist)
	sh("sha256sum --check --strict SHA256SUMS")
	sh("for kind in whl tgz crate; do grep -q guesthand-.*$kind SHA256SUMS; done")
	sh("tar xzf guesthand-linux-*.tar.gz && dpkg-deb -x guesthand_*.deb deb")
	for _, program := range []string{"guesthand-linux-*/guesthand", "deb/usr/bin/guesthand"} {
		if out := sh(program + " version"); !strings.HasPrefix(out, "guesthand ") {
			t.Errorf("%s version says %s", program, out)
		}
	}
	sh("mkdir -p state/plugins && sed -i s,/var/lib/guesthand,$PWD/state, deb/etc/guesthand/config.toml")
	for _, check := range []string{"deb/usr/bin/guesthand check", "cd guesthand-linux-*/ && ./guesthand check"} {
		if out := sh("unset GUESTHAND_CONFIG; " + check); !strings.Contains(out, "queues: 1") {
			t.Errorf("%s: %s", check, out)
		}
	}
	for _, manual := range []string{"guesthand-linux-*/", "deb/usr/share/doc/guesthand"} {
		sh("cd " + manual + ` && ls docs/handlers/developing.md $(grep -oP '\]\(\K[^):#]+(?=[#)])' README.md)`)
		sh("cd " + manual + ` && grep -q call_depth $(grep -oP '\]\(\K\w+\.toml' README.md) /dev/null`)
	}
	sh("grep -q ^ExecStart=/usr/bin/guesthand deb/usr/lib/systemd/system/guesthand.service")
	archive := filepath.Join(dist, "guesthand-linux-"+runtime.GOARCH)
	expectStripped(t, filepath.Join(archive, "guesthand"))
	expectLicences(t, filepath.Join(archive, "guesthand"), archive)
	expectLicences(t, filepath.Join(dist, "deb/usr/bin/guesthand"), filepath.Join(dist, "deb/usr/share/doc/guesthand"))
}

func expectStripped(t *testing.T, program string) {
	t.Helper()
	f, err := elf.Open(program)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, section := range []string{".symtab", ".debug_info"} {
		if f.Section(section) != nil {
			t.Errorf("the program has the section %s, want it stripped", section)
		}
	}
}

// expectLicences checks that a folder has a text for each module that the program says it was built from.
func expectLicences(t *testing.T, program, folder string) {
	t.Helper()
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(folder, "LICENSES.go-modules"))
	if err != nil {
		t.Fatal(err)
	}
	wanted := []string{"standard library: LICENSE", ": NOTICE", "Apache License"}
	for _, module := range info.Deps {
		wanted = append(wanted, module.Path+"@"+module.Version+": ")
	}
	for _, want := range wanted {
		if !strings.Contains(string(text), want) {
			t.Errorf("the licences in %s lack %q", folder, want)
		}
	}
	for _, part := range []string{"LICENSES.npm", "LICENSES.python", "LICENSE.quickjs.javascript"} {
		if _, err := os.Stat(filepath.Join(folder, part)); err != nil {
			t.Error(err)
		}
	}
}
