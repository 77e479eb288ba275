// Package selfcompile lets a program that embeds the host compile modules in a second process, under limits, without any
// code of its own. The second process is the program's own executable, started with a marker in its environment and its name.
// This package's init function sees a marker and serves as the compiler, so the program's main function never runs there.
package selfcompile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Either marker makes a process a compiler. There are two, because the init functions of other packages run first, and may
// clear the environment or rename the process. Without a marker, the process would run the program's main function, whose
// host would start another such process, without end.
const (
	markerVariable = "GUESTHAND_COMPILER_PROCESS" // an environment variable
	markerSuffix   = " (guesthand compiler)"      // the end of os.Args[0]
)

// greeting is the first output of a compiler process. It proves that the process has reached this package's init function.
const greeting = "guesthand compiler\n"

// probeTime limits the trial start of a compiler process.
const probeTime = 30 * time.Second

var (
	// inPlugin is true if this package was loaded from a Go plug-in, so that the executable may not contain the package.
	inPlugin bool
	// probed is true once a trial start has succeeded.
	probed atomic.Bool
)

func init() {
	inPlugin = !onlyRuntimeCallers()
	if os.Getenv(markerVariable) == "" && !strings.HasSuffix(programName(), markerSuffix) {
		return
	}
	if err := serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// programName returns os.Args[0], or "" if the process has no arguments at all.
func programName() string {
	if len(os.Args) == 0 {
		return ""
	}
	return os.Args[0]
}

// serve compiles the modules that arrive on in, until in ends.
func serve(in io.Reader, out io.Writer) error {
	// The input names a directory to write to, and any user can set a marker.
	if os.Getuid() != os.Geteuid() || os.Getgid() != os.Getegid() {
		return errors.New("a setuid or setgid program does not serve as a compiler")
	}
	if _, err := io.WriteString(out, greeting); err != nil {
		return err
	}
	return engine.ServeCompiler(in, out)
}

// onlyRuntimeCallers reports whether the function that calls it was itself called by the Go runtime alone. That is true
// for an init function of the executable, and false for an init function that plugin.Open runs.
func onlyRuntimeCallers() bool {
	const ownFrames = 3 // runtime.Callers, this function and its caller
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(ownFrames, callers)])
	for {
		frame, more := frames.Next()
		if !strings.HasPrefix(frame.Function, "runtime.") {
			return false
		}
		if !more {
			return true
		}
	}
}

// Command is an engine.Options.Compiler. If the executable cannot serve as a compiler, starting the returned command
// fails with the reason. The engine then logs a warning and compiles in its own process, without limits.
func Command() *exec.Cmd {
	cmd := command(context.Background())
	if clockIsSimulated() {
		cmd.Err = errors.New("the host runs with the simulated clock of testing/synctest")
	}
	if cmd.Err == nil && !probed.Load() {
		cmd.Err = probe()
		probed.Store(cmd.Err == nil)
	}
	return cmd
}

// clockIsSimulated reports whether the caller runs in a bubble of testing/synctest. The clock of a bubble stands still while
// a goroutine waits for a process, so the host would hang there. Only in a bubble does the time lack a monotonic reading.
func clockIsSimulated() bool {
	now := time.Now()
	return now == now.Round(0)
}

// command returns a command that starts this executable with both markers. The process inherits the whole environment,
// because the init functions of other packages may need it.
func command(ctx context.Context) *exec.Cmd {
	path, err := executable()
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = append(os.Environ(), markerVariable+"=1")
	cmd.Args[0] = programName() + markerSuffix
	if err != nil {
		cmd.Err = err
	}
	return cmd
}

// executable returns the path of this program. It returns an error if starting the program would not run this package's
// init function, because the program's own main function would then run a second time.
func executable() (string, error) {
	info, ok := debug.ReadBuildInfo()
	if !ok || inPlugin || !isExecutable(info) {
		return "", errors.New("the host is not part of a Go executable; set Options.Compiler")
	}
	if runtime.GOOS == "linux" {
		return "/proc/self/exe", nil // works even if the file was replaced since the start
	}
	return os.Executable()
}

// isExecutable reports whether the Go code was built as a program, and not as a library for a program in another language.
func isExecutable(info *debug.BuildInfo) bool {
	return slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-buildmode" && (s.Value == "exe" || s.Value == "pie")
	})
}

// probe starts a compiler process without input. The init functions of other packages run in that process first, and may
// fail there, for example on a port that this process holds. Without the probe, that failure would be blamed on each module.
func probe() error {
	ctx, cancel := context.WithTimeout(context.Background(), probeTime)
	defer cancel()
	cmd := command(ctx)
	cmd.WaitDelay = time.Second // a process that an init function has started may keep the output open
	out, err := cmd.Output()
	if bytes.Contains(out, []byte(greeting)) {
		return nil
	}
	if err == nil {
		err = errors.New("it ended early")
	}
	return fmt.Errorf("this program does not work as its own compiler; set Options.Compiler: %w", err)
}
