// Package bundle is kept only for compatibility. Use package host/bundle, which has the same names.
package bundle

import (
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/bundle"
)

// Extensions is [bundle.Extensions].
var Extensions = bundle.Extensions

// Script calls [bundle.Script].
func Script(file string, node bool) (guest.Script, error) { return bundle.Script(file, node) }

// LambdaScript calls [bundle.LambdaScript].
func LambdaScript(file, export string, node bool) (guest.Script, error) {
	return bundle.LambdaScript(file, export, node)
}
