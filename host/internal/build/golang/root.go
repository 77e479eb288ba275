package golang

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	script "github.com/guesthand/guesthand/host/internal/build"
)

// For other people's source, Go gets no modules from the machine or the network, and starts no other toolchain and no
// version control. This file also refuses the two ways in which a source can name a file outside: go.mod and assembly.

const vendorAdvice = "with --root, all packages must be inside that folder; run go mod vendor"

// confine sets the environment of Go, and checks the project's modules.
func (o *overlay) confine(ctx context.Context) error {
	mod, work := o.nearest("go.mod"), o.nearest("go.work")
	if mod == "" {
		return fmt.Errorf("the folder %s is not a package of a Go module inside --root; run go mod init", o.dir)
	}
	top, mode := mod, "readonly"
	if work != "" {
		top = work
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(top), "vendor", "modules.txt")); err == nil {
		mode = "vendor"
	}
	o.env = append(o.env, "GOTOOLCHAIN=local", "GO111MODULE=on", "GOWORK=off", "GOFLAGS=-buildvcs=false -pgo=off -mod="+mode,
		"GOMODCACHE="+filepath.Join(o.temp, "no-modules"), "GOPROXY=off", "GONOPROXY=none", "GOSUMDB=off", "GOVCS=*:off")
	if err := o.checkFolders(ctx, top, mode == "vendor"); err != nil {
		return err
	}
	if work != "" {
		o.env = append(o.env, "GOWORK="+work)
	}
	return nil
}

// nearest returns the file of that name in the package's folder or above it, or "". It stops at the root.
func (o *overlay) nearest(name string) string {
	for dir := o.dir; script.Within(o.root, dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.IsDir() {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

// checkFolders refuses a go.mod or go.work that names a folder outside the root. With vendor, Go reads no replacement.
func (o *overlay) checkFolders(ctx context.Context, file string, vendored bool) error {
	kind := strings.TrimPrefix(filepath.Ext(file), ".")
	out, err := o.exec(ctx, nil, kind, "edit", "-json", file)
	if err != nil {
		return err
	}
	var settings struct {
		Use     []struct{ DiskPath string }
		Replace []struct{ New module }
	}
	if err := json.Unmarshal(out, &settings); err != nil {
		return fmt.Errorf("go %s edit: %w", kind, err)
	}
	for _, r := range settings.Replace {
		if _, err := o.folderIn(file, r.New.Path); r.New.Version == "" && !vendored && err != nil {
			return err
		}
	}
	for _, use := range settings.Use {
		folder, err := o.folderIn(file, use.DiskPath)
		if err == nil {
			err = o.checkFolders(ctx, filepath.Join(folder, "go.mod"), vendored)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// folderIn returns the folder that a file names, unless it is outside the root.
func (o *overlay) folderIn(file, written string) (string, error) {
	folder := written
	if !filepath.IsAbs(folder) {
		folder = filepath.Join(filepath.Dir(file), folder)
	}
	if !script.Within(o.root, folder) {
		return "", fmt.Errorf("%s names %.200q, which is outside --root; %s", file, written, vendorAdvice)
	}
	return folder, nil
}

// checkPackages runs before Go compiles. It refuses packages that the root lacks, and assembly that could include any file of
// the machine.
func (o *overlay) checkPackages(ctx context.Context) error {
	if o.root == "" {
		return nil
	}
	packages, err := o.list(ctx, nil, "-deps")
	if err != nil {
		return fmt.Errorf("%w\n%s", err, vendorAdvice)
	}
	for _, p := range packages {
		if p.Dir == "" && p.Error != nil {
			return fmt.Errorf("%s\n%s", p.Error.Err, vendorAdvice)
		}
		if p.Standard {
			continue
		}
		for _, name := range p.SFiles {
			text, err := o.read(filepath.Join(p.Dir, name))
			if err != nil {
				return err
			}
			if strings.Contains(text, "include") {
				return fmt.Errorf("%s has assembly with an #include, which --root cannot confine; keep the file out with //go:build !wasm",
					filepath.Join(p.Dir, name))
			}
		}
	}
	return nil
}
