// Package saved is kept only for compatibility. Package host/internal/base/saved documents its names.
package saved

import "github.com/guesthand/guesthand/host/internal/base/saved"

var ErrNotUTF8 = saved.ErrNotUTF8

func Text(data []byte) (text []byte, err error) { return saved.Text(data) }

func Lines(data []byte) ([]byte, error) { return saved.Lines(data) }

func PEM(data []byte) ([]byte, error) { return saved.PEM(data) }

func ReadFile(name string) ([]byte, error) { return saved.ReadFile(name) }

func Form(data []byte) string { return saved.Form(data) }
