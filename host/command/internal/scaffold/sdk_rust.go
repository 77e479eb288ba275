package scaffold

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// In a project, the SDK is the file rustFile, and its module testing is in the folder rustFolder.
const (
	rustFile   = "guesthand.rs"
	rustFolder = "guesthand"
)

// rustTesting ends a project's copy of the SDK. The original lacks these lines, because it must also build alone.
const rustTesting = `
#[cfg(not(any(target_family = "wasm", feature = "no_std")))]
#[path = "guesthand/testing.rs"]
pub mod testing;
`

// rustKit returns the SDK, and the files of its module testing.
func rustKit() (sdk []byte, testing map[string][]byte, err error) {
	testing, err = embedded("rust/", "*.rs")
	sdk = append(testing[rustFile], rustTesting...)
	delete(testing, rustFile)
	return sdk, testing, err
}

func copyRust(folder string) (copied, error) {
	sdk, testing, err := rustKit()
	if err != nil {
		return copied{}, err
	}
	folder = rustSources(folder)
	file := filepath.Join(folder, rustFile)
	switch earlier, err := os.ReadFile(file); {
	case err == nil && !bytes.Contains(earlier, []byte(`wasm_import_module = "guesthand_v1"`)):
		return copied{}, cli.Fail(cli.ExitUsage, "rename it", fmt.Errorf("%s exists, and is not a copy of the SDK", file))
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return copied{}, err
	}
	dir := filepath.Join(folder, rustFolder)
	if err := writeSDK(dir, testing, "testing.rs", "run_native"); err != nil {
		return copied{}, err
	}
	return copied{dir, "guesthand", "wrote " + file + "\nuse it with: mod guesthand;\nin tests: use crate::guesthand::testing;"},
		os.WriteFile(file, sdk, 0o644)
}

// rustSources returns the folder in which "mod guesthand;" finds the SDK: that of an earlier copy, or else Cargo's usual one.
func rustSources(project string) string {
	src := filepath.Join(project, "src")
	if _, err := os.Stat(filepath.Join(project, rustFile)); err == nil {
		return project
	}
	if info, err := os.Stat(src); err == nil && info.IsDir() {
		return src
	}
	return project
}

func (p *Project) addRustSDK() error {
	sdk, testing, err := rustKit()
	p.Files[rustFile] = sdk
	for name, text := range testing {
		p.Files[rustFolder+"/"+name] = append([]byte(headOf(name)), text...)
	}
	// The file would promise too much: the SDK's requests never leave a test, and the kit cannot see those of other crates.
	delete(p.Files, noNetwork)
	return err
}
