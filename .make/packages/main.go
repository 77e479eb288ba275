// Command packages writes the wheel, the npm package and the crate. Run it in the root of the repository:
//
//	go run ./.make/packages VERSION FOLDER
//
// It needs none of the three toolchains, and the same sources give the same bytes.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// plainVersion is the form that pip, npm and Cargo all accept.
var plainVersion = regexp.MustCompile(`^\d+\.\d+\.\d+$`)

func main() {
	if len(os.Args) != 3 || !plainVersion.MatchString(os.Args[1]) {
		fmt.Fprintln(os.Stderr, "usage: go run ./.make/packages MAJOR.MINOR.PATCH FOLDER")
		os.Exit(2)
	}
	if err := writeAll(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

func writeAll(version, folder string) error {
	for suffix, build := range map[string]func(version string) ([]byte, error){
		"-py3-none-any.whl": wheel,
		".tgz":              npm,
		".crate":            crate,
	} {
		name := "guesthand-" + version + suffix
		archive, err := build(version)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := os.WriteFile(filepath.Join(folder, name), archive, 0o644); err != nil {
			return err
		}
	}
	return nil
}
