package scaffold

import (
	"fmt"
	"path/filepath"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/build/golang"
)

const nodeManifest = `{
  "name": "guesthand",
  "version": %q,
  "license": "Apache-2.0",
  "exports": { "./client": { "types": "./client.d.ts", "default": "./client.cjs" } }
}
`

func copyNode(folder string) (copied, error) {
	files, err := embedded("javascript/npm/", "client.*", "lib/*.cjs")
	if err != nil {
		return copied{}, err
	}
	files["package.json"] = fmt.Appendf(nil, nodeManifest, cli.Release)
	dir := filepath.Join(folder, golang.SDKFolder)
	return copied{dir, "guesthand/client", `add it with npm install ./guesthand, and use it with: import { Client } from "guesthand/client"`},
		writeSDK(dir, files, "client.cjs", generated)
}

func (p *Project) addNodeSDK() error { return nil }
