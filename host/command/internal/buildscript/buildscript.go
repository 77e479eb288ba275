// Package buildscript runs a project's build.sh, on Windows too.
package buildscript

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/fileutil"
	"mvdan.cc/sh/v3/interp"
	"mvdan.cc/sh/v3/syntax"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

// Name is the script's file in a project.
const Name = "build.sh"

// Run runs the script in dir with further variables, and writes all its output to out. The system runs the script if it can.
// Otherwise a shell in this process does: on Windows, and for a file from there, which has CRLF or is not executable.
func Run(ctx context.Context, dir string, env []string, out io.Writer) error {
	file := filepath.Join(dir, Name)
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	saved, err := bounded.Text.Read(file)
	if err != nil {
		return err
	}
	env = append(os.Environ(), env...)
	first, _, _ := bytes.Cut(saved, []byte("\n"))
	if runtime.GOOS != "windows" && info.Mode()&0o111 != 0 && bytes.HasPrefix(first, []byte("#!")) && !bytes.HasSuffix(first, []byte("\r")) {
		script := exec.CommandContext(ctx, "./"+Name)
		script.Dir, script.Env, script.Stdout, script.Stderr = dir, env, out, out
		if err := script.Run(); err != nil {
			return fmt.Errorf("%s: %w", Name, err)
		}
		return nil
	}
	text, err := bounded.Text.Lines(file)
	if err != nil {
		return err
	}
	return interpret(ctx, runtime.GOOS, dir, bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), env, out)
}

func interpret(ctx context.Context, system, dir string, text []byte, env []string, out io.Writer) error {
	if bytes.HasPrefix(text, []byte("#!")) && !slices.Contains([]string{"sh", "dash", "bash"}, fileutil.Shebang(text)) {
		return fmt.Errorf("%s is not a script for sh or bash, so it runs only on Unix, as an executable file with LF line ends", Name)
	}
	script, err := syntax.NewParser().Parse(bytes.NewReader(text), Name)
	if err != nil {
		return err // it has the name and the line
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	shell, err := interp.New(interp.Dir(dir), interp.Env(expand.ListEnviron(env...)), interp.StdIO(nil, out, out),
		interp.ExecHandlers(standIn(system, stop)))
	if err == nil {
		err = shell.Run(ctx, script)
		err = cmp.Or(context.Cause(ctx), err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", Name, err)
	}
	return nil
}

// standIn provides what the scripts of new projects need and Windows lacks. Any other missing program ends the script, even
// where a shell would go on, as in "cd $(realpath .)".
func standIn(system string, stop context.CancelCauseFunc) func(interp.ExecHandlerFunc) interp.ExecHandlerFunc {
	return func(run interp.ExecHandlerFunc) interp.ExecHandlerFunc {
		return func(ctx context.Context, args []string) error {
			shell := interp.HandlerCtx(ctx)
			has := func(program string) bool {
				_, err := interp.LookPathDir(shell.Dir, shell.Env, program)
				return err == nil
			}
			if system == "windows" && args[0] == "python3" { // that name may only open the Microsoft Store
				for _, other := range []string{"py", "python"} {
					if has(other) {
						return run(ctx, append([]string{other}, args[1:]...))
					}
				}
			}
			switch {
			case has(args[0]):
				return run(ctx, args)
			case args[0] == "dirname" && len(args) == 2 && !strings.HasPrefix(args[1], "-"):
				_, err := fmt.Fprintln(shell.Stdout, path.Dir(path.Clean(filepath.ToSlash(args[1]))))
				return err
			}
			stop(&MissingError{Program: args[0], Line: shell.Pos.Line()})
			return interp.ExitStatus(127)
		}
	}
}

// MissingError names a program that the script needs.
type MissingError struct {
	Program string
	Line    uint
}

func (e *MissingError) Error() string {
	return fmt.Sprintf("line %d needs the program %s, which is not in the PATH", e.Line, e.Program)
}
