// Package bundle joins a JavaScript or TypeScript handler, the files that it imports and npm packages into one
// script for the runtime.
package bundle

import (
	"context"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
)

// Extensions are the endings of the files that Script accepts.
var Extensions = javascript.Extensions

// Script returns the script of a handler. It removes types without checking them. An error has a line for each
// mistake, with its place. A package gets its version for Node unless that cannot work. With node it always does.
func Script(file string, node bool) (guest.Script, error) { return LambdaScript(file, "", node) }

// LambdaScript is Script for a handler that was written for AWS Lambda and has this name among the exports.
func LambdaScript(file, export string, node bool) (guest.Script, error) {
	s, _, err := javascript.Build(context.Background(), file, javascript.Options{Export: export, Node: node})
	return s, err
}
