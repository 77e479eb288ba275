package scaffold

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/golang"
)

// nodeTypes is the file with the types of a handler's globals, beside the handler.
const nodeTypes = "guesthand.d.ts"

func copyNode(folder string) (copied, error) {
	files, types, err := guest.NodeKit(cli.Release)
	if err != nil {
		return copied{}, err
	}
	dir := filepath.Join(folder, golang.SDKFolder)
	done := copied{dir, "guesthand/client", `add it with npm install ./guesthand, and use it with: import { Client } from "guesthand/client"` + "\n" +
		`test handlers with: import { run } from "guesthand/testing"`}
	if err := writeSDK(dir, files, "client.cjs", generated); err != nil {
		return copied{}, err
	}
	file := filepath.Join(folder, nodeTypes)
	switch old, err := os.ReadFile(file); {
	case errors.Is(err, fs.ErrNotExist): // an application takes the types from the package
		return done, nil
	case err != nil:
		return copied{}, err
	case !bytes.Contains(old, []byte("declare const guesthand: {")):
		done.use += "\nleft " + file + " as it is, because it is not a copy of the SDK's types"
		return done, nil
	}
	if hidesNodesTypes(folder) {
		types = []byte(referenceToNode.ReplaceAllString(string(types), ""))
		done.use += "\nif you add node to the types of tsconfig.json, run this command again"
	}
	done.use = "wrote " + file + "\n" + done.use
	return done, os.WriteFile(file, append([]byte(headOf(nodeTypes)), types...), 0o644)
}

var (
	referenceToNode = lazy.Regexp(`(?m)^// @ts-ignore.*\n/// <reference types="node" />\n`)
	noTypes         = lazy.Regexp(`"types"\s*:\s*\[\s*\]`)
)

// hidesNodesTypes reports whether a project has @types/node, but keeps it from its handler. A reference would overrule that.
func hidesNodesTypes(folder string) bool {
	settings, _ := os.ReadFile(filepath.Join(folder, "tsconfig.json")) // without the file, nothing is hidden
	_, err := os.Stat(filepath.Join(folder, "node_modules", "@types", "node"))
	return err == nil && noTypes.Match(settings)
}

// addNodeSDK copies the npm package into the project.
func (p *Project) addNodeSDK() error {
	files, types, err := guest.NodeKit(cli.Release)
	for name, text := range files {
		p.Files[path.Join(golang.SDKFolder, name)] = append([]byte(headOf(name)), text...)
	}
	p.Files[nodeTypes] = append([]byte(headOf(nodeTypes)), types...)
	return err
}
