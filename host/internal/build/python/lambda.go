package python

import (
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

var lambdaHandler = lazy.Regexp(`(?m)^(def |from .* import .*\b)?lambda_handler\b|^def handler\(\s*\w*event`)

// isForLambda reports whether a script defines a handler under one of the usual names for AWS Lambda. The script's top level
// may need Lambda's environment variables, so the build must decide from the text, before the script runs.
func isForLambda(file string) (bool, error) {
	source, err := bounded.Text.Read(file)
	return lambdaHandler.Match(commentOrString.ReplaceAll(source, nil)), err
}
