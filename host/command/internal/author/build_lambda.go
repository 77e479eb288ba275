package author

import (
	"bytes"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/build/python"
)

// markIfForLambda adds the section for which the host gives a module Lambda's environment variables.
func markIfForLambda(wasm []byte, file string, how buildFlags) ([]byte, error) {
	const section = "guesthand.lambda"
	if lambda, err := isForLambda(wasm, file, how); !lambda || err != nil {
		return wasm, err
	}
	return slices.Concat(wasm, []byte{0, byte(len(section) + 1), byte(len(section))}, []byte(section)), nil
}

func isForLambda(wasm []byte, file string, how buildFlags) (bool, error) {
	switch ext := filepath.Ext(file); {
	case how.handler != "", how.processor != "":
		return how.handler != "", nil
	case ext == ".py":
		return python.IsForLambda(file)
	case slices.Contains(javascript.Extensions, ext):
		return javascript.IsForLambda(file)
	}
	return bytes.Contains(wasm, []byte("/lambda.Prepare\x00")), nil // among the names of its functions
}
