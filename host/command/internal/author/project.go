package author

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/buildscript"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// envBuilding names the project whose build.sh has started this process.
const envBuilding = "GUESTHAND_BUILDING"

// coarsestTime is the step of the file times on FAT.
const coarsestTime = 2 * time.Second

// isProject reports whether path is a folder with a build.sh.
func isProject(path string) bool {
	_, err := os.Stat(filepath.Join(path, buildscript.Name))
	return err == nil
}

// runProjectBuild is the command build for a project's folder.
func runProjectBuild(g *cli.Globals, c *cobra.Command, dir string, hasFlags bool) error {
	if hasFlags {
		return cli.Fail(cli.ExitUsage, "put them into build.sh, or name the handler's file",
			errors.New("the flags of build have no effect on a project's folder"))
	}
	if err := enter(g, dir); err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	module, err := buildProject(c.Context(), g)
	if err != nil {
		return err
	}
	wasm, err := bounded.Module.Read(module)
	if err != nil {
		return err
	}
	if err := warnOfStart(c.Context(), g, module, wasm); err != nil || !g.JSON { // the script has said what it has built
		return err
	}
	digest := sha256.Sum256(wasm)
	return printBuilt(g, c.OutOrStdout(), built{Module: filepath.Join(dir, module), Size: len(wasm), Digest: hex.EncodeToString(digest[:])})
}

// warnOfStart starts a module that a compiler has built, to say if each message would have to. The build of a script has started
// its module. Other faults are left to the commands that run the module, because a build may lack its configuration.
func warnOfStart(ctx context.Context, g *cli.Globals, module string, wasm []byte) error {
	quiet := slog.New(slog.DiscardHandler)
	e, err := userEngine(g, quiet)
	if err != nil {
		return err
	}
	defer e.Close(ctx)
	cfg, _ := startConfig(g, module, quiet)
	if info, err := e.Inspect(wasm); err != nil || isScript(info) || cfg.Instances == engine.Worker {
		return nil
	}
	m, err := e.Load(ctx, wasm, cfg)
	if err != nil {
		return ctx.Err()
	}
	defer m.Close()
	if m.Start(ctx) == nil && m.SlowStart() != "" {
		fmt.Fprintf(os.Stderr, "WARN %s\n", cli.Printable(m.SlowStart()))
	}
	return ctx.Err()
}

// buildProject runs the build.sh of the current directory, and returns the module that it has written.
func buildProject(ctx context.Context, g *cli.Globals) (module string, err error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	if os.Getenv(envBuilding) == dir {
		return "", cli.Fail(cli.ExitUsage, "in build.sh, name the handler's file", errors.New("build.sh would run itself for ever"))
	}
	env := []string{config.EnvFile + "=" + g.Config, envBuilding + "=" + dir}
	if program, err := programForScript(os.Getenv("GUESTHAND"), runtime.GOOS); err == nil { // else the script looks in the PATH
		env = append(env, "GUESTHAND="+program)
	}
	began := time.Now()
	if err := buildscript.Run(ctx, ".", env, os.Stderr); err != nil {
		hint := ""
		if _, missing := errors.AsType[*buildscript.MissingError](err); missing && runtime.GOOS == "windows" {
			hint = "Git Bash, a part of Git for Windows, has the tools of Unix; run this command there"
		}
		return "", cli.Fail(cli.ExitNotFine, hint, err)
	}
	module, written, err := newestModule()
	switch {
	case err != nil:
	case written.Before(began.Add(-coarsestTime)): // an incremental build may leave it alone
		fmt.Fprintf(os.Stderr, "note: build.sh has written no module; the newest one is %s\n", module)
	default:
		fmt.Fprintf(os.Stderr, "built %s in %s\n", module, time.Since(began).Round(10*time.Millisecond))
	}
	return module, err
}

// programForScript returns the guesthand that build.sh should call: the one that GUESTHAND names, or else this one. Windows may
// have inherited a path of Unix, as from WSL.
func programForScript(named, system string) (string, error) {
	if named == "" {
		return os.Executable()
	}
	if system != "windows" {
		return named, nil
	}
	found, err := exec.LookPath(named)
	if err != nil {
		fmt.Fprintf(os.Stderr, "note: Windows cannot run %s, which GUESTHAND names, so build.sh gets this program\n", cli.Printable(named))
		return os.Executable()
	}
	return filepath.Abs(found) // the path may lack its drive
}

// newestModule returns the module that the build has written, and when.
func newestModule() (newest string, at time.Time, err error) {
	files, err := filepath.Glob("*.wasm")
	if err != nil {
		return "", at, err
	}
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.ModTime().After(at) {
			newest = file
			at = info.ModTime()
		}
	}
	if newest == "" {
		return "", at, cli.Fail(cli.ExitNotFine, "", errors.New("build.sh has written no .wasm file"))
	}
	return newest, at, nil
}
