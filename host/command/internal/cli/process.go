package cli

import (
	"os"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/internal/base/usercache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// NewCompile returns a hidden command that compiles modules for a host.
func NewCompile() *cobra.Command {
	return &cobra.Command{
		Use: "compile", Short: "Compile modules for a host that started this process", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return engine.ServeCompiler(os.Stdin, os.Stdout) },
	}
}

// CompilerProcess returns a process that compiles modules under limits.
func CompilerProcess() *exec.Cmd { return OwnProcess("compile") }

// UserCacheDir returns where commands keep compiled code if there is no data directory, or "". Hosts only read it.
func UserCacheDir() string { return usercache.Dir("compiled") }

// OwnProcess returns a second process of this program, for one of its commands.
func OwnProcess(args ...string) *exec.Cmd {
	self := "/proc/self/exe" // works even if the file was replaced since the start
	if runtime.GOOS != "linux" {
		var err error
		if self, err = os.Executable(); err != nil {
			self = os.Args[0]
		}
	}
	c := exec.Command(self, args...)
	c.Args[0] = os.Args[0]
	return c
}
