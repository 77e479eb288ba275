package golang

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/internal/build"
)

// This file confines the build of untrusted source. The go command gets no modules from the machine or the network, and
// starts neither another toolchain nor a version control program. The checks also refuse the two ways in which source can
// name a file outside the root: a path in go.mod or go.work, and an #include in assembly.

const vendorAdvice = "with --root, all packages must be inside that folder; run go mod vendor"

// confine restricts the environment of the go command, and checks that the project's modules lie inside the root.
func (o *overlay) confine(ctx context.Context) error {
	mod := o.nearest("go.mod")
	work := o.nearest("go.work")
	if mod == "" {
		return fmt.Errorf("the folder %s is not a package of a Go module inside --root; run go mod init", o.dir)
	}
	top := mod
	mode := "readonly"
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

// nearest returns the path of the named file in the main package's folder or the closest folder above, or "". The search
// ends at the root.
func (o *overlay) nearest(name string) string {
	for dir := o.dir; build.Within(o.root, dir); dir = filepath.Dir(dir) {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.IsDir() {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

// checkFolders refuses a go.mod or go.work that names a folder outside the root. In a vendored project, replace directives
// do not matter, because Go does not follow them.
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

// folderIn resolves a folder path that is written in a go.mod or go.work file. It returns an error if the folder is outside
// the root.
func (o *overlay) folderIn(file, written string) (string, error) {
	folder := written
	if !filepath.IsAbs(folder) {
		folder = filepath.Join(filepath.Dir(file), folder)
	}
	if !build.Within(o.root, folder) {
		return "", fmt.Errorf("%s names %.200q, which is outside --root; %s", file, written, vendorAdvice)
	}
	return folder, nil
}

// checkPackages must run before Go compiles untrusted source. It refuses packages that are missing inside the root, and
// assembly files with an #include, which could read any file of the machine.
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
