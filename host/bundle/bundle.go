// Package bundle joins a JavaScript or TypeScript handler, the files that it imports and npm packages into one
// script for the runtime.
package bundle

import (
	"context"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
)

// Extensions are the file name extensions that Script accepts.
var Extensions = javascript.Language.Extensions

// Script bundles the handler in a file. It removes TypeScript's types without checking them. An error has a line for each
// mistake, with the mistake's place. Each npm package gets its variant for Node unless that variant cannot work in a
// handler. If node is true, every package gets its variant for Node.
func Script(file string, node bool) (guest.Script, error) { return LambdaScript(file, "", node) }

// LambdaScript is Script for a handler that was written for AWS Lambda. export is the name under which the file exports the
// handler.
func LambdaScript(file, export string, node bool) (guest.Script, error) {
	b, err := javascript.Join(context.Background(), file, javascript.Options{Export: export, Node: node})
	if err != nil {
		return guest.Script{}, err
	}
	return b.Script, nil
}
