package peers_test

import (
	"bytes"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
)

// computeTable adds the table that .make/compute prints.
func computeTable(t *testing.T, p *page) {
	if runtime.GOOS != "linux" {
		t.Skip("it reads the CPU clocks of other processes")
	}
	c := exec.Command("go", "run", "./.make/compute")
	c.Dir, c.Stderr = hosttest.Root(), os.Stderr
	table, err := c.Output()
	if err != nil {
		t.Fatal(err)
	}
	p.line("%s", bytes.TrimSuffix(table, []byte("\n")))
}
