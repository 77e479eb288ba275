package sending_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

var (
	readmeFile     = regexp.MustCompile("(?ms)^```(?:python|toml)\n(# (\\w+\\.\\w+).*?)^```$")
	readmeCommands = regexp.MustCompile("(?ms)^```sh\n(.*?# (.*?)\n.*?)^```$")
)

// The README's first example runs as it stands, on a free port.
func TestReadmeExample(t *testing.T) {
	t.Parallel()
	sitetest.Provided(t, "GUESTHAND_TEST_MOVING") // so Python is here
	readme := string(sitetest.TreeFile(t, "README.md"))
	address := drivertest.FreeAddress(t)
	clone := sitetest.New(t, "")
	check(t, os.Mkdir(filepath.Join(clone.Dir, "demo"), 0o700))
	hosttest.ShareCache(t, filepath.Join(clone.Dir, "demo", "data"))
	for _, file := range readmeFile.FindAllStringSubmatch(readme, -1) {
		text, name := file[1], file[2]
		if name == "config.toml" {
			text += fmt.Sprintf("[admin]\nlisten = %q\n", address)
		}
		clone.Write("demo/"+name, text)
	}
	block := readmeCommands.FindStringSubmatch(readme)
	if block == nil {
		t.Fatal("README.md has no commands with their output in a comment")
	}
	const prepare = `cd demo; trap '[ $? = 0 ] || kill $!; wait' EXIT` + "\n"
	out := clone.Shell(prepare+block[1], "GUESTHAND_URL=http://"+address)
	if !strings.Contains(out, block[2]) {
		t.Errorf("the commands print\n%s\nbut README.md shows %s", out, block[2])
	}
}
