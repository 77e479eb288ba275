package python

import (
	"regexp"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

var lambdaHandler = regexp.MustCompile(`(?m)^(def |from .* import .*\b)?lambda_handler\b|^def handler\(\s*\w*event`)

// IsForLambda reports whether a script defines a handler under one of Lambda's usual names. Its top level needs Lambda's
// variables, so the answer cannot wait until that has run.
func IsForLambda(file string) (bool, error) {
	source, err := bounded.Text.Read(file)
	return lambdaHandler.Match(prose.ReplaceAll(source, nil)), err
}
