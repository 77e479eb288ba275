package guest

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// engine has the files of the runtime that the test kit evaluates in Node.
//
//go:embed javascript/engine/errors.js javascript/engine/deprecated.js javascript/engine/sql.js javascript/engine/guesthand.js
var engine embed.FS

// webTypes begins the part of guesthand.d.ts that would clash with the types of Node or the DOM.
const webTypes = "// ---- The web's API."

// checkTypes follows the types of the SDK. Node's types take Response from the package undici-types.
const checkTypes = `// ---- What a handler's responses have beyond the standard

interface Response {
  /** Returns the response if the status is below 400, and otherwise throws a retryAfter or a ResponseError. */
  check(): this;
}
declare module "guesthand:node" {
  module "undici-types" {
    interface Response {
      check(): this;
    }
  }
}

`

// NodeKit returns the files of the npm package, by their paths, and the file guesthand.d.ts for a handler's project.
func NodeKit(version string) (files map[string][]byte, projectTypes []byte, err error) {
	files = map[string][]byte{}
	const root = "javascript/npm/"
	err = fs.WalkDir(Files, path.Clean(root), func(file string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[strings.TrimPrefix(file, root)], err = Files.ReadFile(file)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	for _, name := range []string{"errors", "deprecated", "sql", "guesthand"} {
		if files["kit/engine/"+name+".cjs"], err = engine.ReadFile("javascript/engine/" + name + ".js"); err != nil {
			return nil, nil, err
		}
	}
	types, err := Files.ReadFile("javascript/guesthand.d.ts")
	if err != nil {
		return nil, nil, err
	}
	sdk, web, found := strings.Cut(string(types), webTypes)
	if !found {
		return nil, nil, fmt.Errorf("guesthand.d.ts lacks the line %q", webTypes)
	}
	const reference = "/// <reference path=\"./guesthand.d.ts\" />\n\n"
	files["guesthand.d.ts"] = []byte(sdk + checkTypes)
	files["index.d.ts"] = []byte(reference + "export = guesthand;\n")
	// An application's tsc reads all files of a copy but those in such a folder, and these types would replace Node's.
	files[".types/globals.d.ts"] = []byte(strings.Replace(reference, "./", "../", 1) + webTypes + web)
	files["testing.d.ts"] = append([]byte(reference), files["testing.d.ts"]...)
	files["package.json"] = []byte(strings.Replace(string(files["package.json"]), "0.0.0", version, 1))
	return files, yieldingToNode(sdk+checkTypes, webTypes+web), nil
}

// yielding is a project's guesthand.d.ts. Of two declarations that clash, TypeScript uses the first, and it reads blocks named global
// last. Interfaces and functions would merge instead, so the ones that Node has too become aliases, or stand before Node's.
const yielding = `// @ts-ignore: if @types/node is installed, its types take the place of the web's types below. That needs skipLibCheck.
/// <reference types="node" />

%s// ---- Functions of the web's API

%s
// A handler's bodies are as lenient beside Node's types as without them.
declare function fetch(input: string | URL | Request, init: Omit<RequestInit, "body"> & { body: object }): Promise<Response>;
interface Response {
  json(): Promise<any>;
}

declare module "guesthand:web" {
global {
%s}
}
`

func yieldingToNode(sdk, web string) []byte {
	function := regexp.MustCompile(`(?m)^(/\*\*\n( \*.*\n)+)?declare function .*\n`)
	functions := strings.Join(function.FindAllString(web, -1), "")
	web = function.ReplaceAllString(web, "")
	web = regexp.MustCompile(`(?m)^interface (RequestInit|ResponseInit) `).ReplaceAllString(web, "type $1 = ")
	web = regexp.MustCompile(`(?m)^declare `).ReplaceAllString(web, "")
	return fmt.Appendf(nil, yielding, sdk, functions, web)
}
