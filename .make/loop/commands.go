package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// command returns a command that gets an interrupt when ctx ends, so that it can end its own children.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, name, args...)
	c.Env = os.Environ()
	c.Cancel = func() error { return c.Process.Signal(os.Interrupt) }
	c.WaitDelay = 10 * time.Second
	return c
}

// output returns what a command prints. The error has what it has printed to its standard error.
func output(c *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", strings.Join(c.Args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

// exportAll runs its arguments one after another, obeys the assignments that each prints, and prints the environment.
const exportAll = `for script; do found=$(eval "$script") || exit; eval "$found"; done; env -0`

// provide runs scripts that print shell assignments, and returns env with those assignments. What the scripts say of
// missing things goes to the standard error.
func provide(ctx context.Context, env []string, scripts ...string) ([]string, error) {
	c := command(ctx, "bash", append([]string{"-c", exportAll, "bash"}, scripts...)...)
	c.Env = env
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(scripts, " && "), err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"), nil
}

// quote returns a text as one word of a shell.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
