// Package hint is kept only for compatibility. Package host/internal/base/hint documents its names.
package hint

import "github.com/guesthand/guesthand/host/internal/base/hint"

type Line = hint.Line

func Command(words string, args ...string) Line { return hint.Command(words, args...) }

func Quote(text string) string { return hint.Quote(text) }
