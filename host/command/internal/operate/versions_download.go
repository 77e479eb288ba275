package operate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// downloaded is the output of `versions --download --json`.
type downloaded struct {
	Job     string `json:"job"`
	Digest  string `json:"digest"`
	Module  string `json:"module"`
	Sidecar string `json:"sidecar"` // "" if none was written
}

// download writes the module of a version to a file, and its sidecar beside it.
func download(ctx context.Context, client *admin.Client, job, version, file string, out io.Writer, asJSON bool) error {
	module, err := client.Shipping().Download(ctx, job, version, deploys.ModulePart)
	if errors.Is(err, deploys.ErrNoShipping) {
		return cli.Fail(cli.ExitNotFine, "upgrade it", errors.New("the host is an older version, from which nothing can be downloaded"))
	}
	if err != nil {
		return err
	}
	sidecar, err := client.Shipping().Download(ctx, job, version, deploys.SidecarPart)
	if errors.Is(err, shipping.ErrRefused) {
		fmt.Fprintf(os.Stderr, "guesthand: %s\n", cli.Printable(err.Error()))
	} else if err != nil {
		return err
	}
	done := downloaded{Job: job, Digest: fmt.Sprintf("%x", sha256.Sum256(module)), Module: file}
	files := map[string][]byte{file: module}
	text := fmt.Sprintf("wrote %s (%s)", file, cli.Short(done.Digest))
	if len(sidecar) > 0 {
		done.Sidecar = strings.TrimSuffix(file, ".wasm") + ".toml"
		files[done.Sidecar] = sidecar
		text += " and " + done.Sidecar
	}
	if err := writeNew(files); err != nil {
		return err
	}
	if asJSON {
		return cli.JSONLine(out, done)
	}
	_, err = fmt.Fprintln(out, cli.Printable(text))
	return err
}

// writeNew writes files, unless one of them exists.
func writeNew(files map[string][]byte) error {
	for file := range files {
		if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
			return cli.Fail(cli.ExitNotFine, "name another file with -o", errors.Join(fmt.Errorf("%s is not replaced", file), err))
		}
	}
	for file, content := range files {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := synced.WriteFile(file, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
