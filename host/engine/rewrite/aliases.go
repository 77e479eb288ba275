// Package rewrite is kept only for compatibility. Package host/internal/sandbox/engine/rewrite documents its names.
package rewrite

import "github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"

type (
	Sizes        = rewrite.Sizes
	Facts        = rewrite.Facts
	Global       = rewrite.Global
	Segment      = rewrite.Segment
	Lowered      = rewrite.Lowered
	Level        = rewrite.Level
	Outline      = rewrite.Outline
	Import       = rewrite.Import
	Export       = rewrite.Export
	Memory       = rewrite.Memory
	Kind         = rewrite.Kind
	Module       = rewrite.Module
	FeatureError = rewrite.FeatureError
	Options      = rewrite.Options
)

const (
	FlattenedSection = rewrite.FlattenedSection
	InnerSection     = rewrite.InnerSection
	MaxInner         = rewrite.MaxInner
	InnerImports     = rewrite.InnerImports
	InnerBack        = rewrite.InnerBack
	InnerEnter       = rewrite.InnerEnter
	InnerSlots       = rewrite.InnerSlots
	InnerResults     = rewrite.InnerResults
	Header           = rewrite.Header
	PageSize         = rewrite.PageSize
	Unchanged        = rewrite.Unchanged
	AnyCode          = rewrite.AnyCode
	GoCode           = rewrite.GoCode
	KindFunction     = rewrite.KindFunction
	KindTable        = rewrite.KindTable
	KindMemory       = rewrite.KindMemory
	KindGlobal       = rewrite.KindGlobal
	YieldModule      = rewrite.YieldModule
	YieldName        = rewrite.YieldName
	DepthName        = rewrite.DepthName
	HashName         = rewrite.HashName
	ReservedPrefix   = rewrite.ReservedPrefix
	AlteredName      = rewrite.AlteredName
	CallsName        = rewrite.CallsName
	StartName        = rewrite.StartName
	DefaultEvery     = rewrite.DefaultEvery
	MaxTable         = rewrite.MaxTable
)

var (
	ErrUnknown   = rewrite.ErrUnknown
	ErrMalformed = rewrite.ErrMalformed
	ErrInexact   = rewrite.ErrInexact
)

func WithSection(wasm []byte, name string, data []byte) ([]byte, error) {
	return rewrite.WithSection(wasm, name, data)
}

func LacksData(wasm []byte) bool { return rewrite.LacksData(wasm) }

func BoundTables(core []byte) ([]byte, error) { return rewrite.BoundTables(core) }

func SizesOf(wasm []byte) (s Sizes) { return rewrite.SizesOf(wasm) }

func Excerpt(core []byte, keep func(index, size int) bool) (excerpt []byte, kept int) {
	return rewrite.Excerpt(core, keep)
}

func Explain(err error) string { return rewrite.Explain(err) }

func NeedsFlattening(wasm []byte) bool { return rewrite.NeedsFlattening(wasm) }

func Flatten(wasm, adapter []byte) ([]byte, error) { return rewrite.Flatten(wasm, adapter) }

func CheckInner(core []byte) (cost uint64, err error) { return rewrite.CheckInner(core) }

func Lower(wasm []byte) (Lowered, error) { return rewrite.Lower(wasm) }

func LevelOf(wasm []byte) Level { return rewrite.LevelOf(wasm) }

func Optimize(core []byte, level Level) (patch []byte, err error) {
	return rewrite.Optimize(core, level)
}

func Apply(core, patch []byte) (patched []byte, hashes bool, err error) {
	return rewrite.Apply(core, patch)
}

func ReadOutline(core []byte) (Outline, error) { return rewrite.ReadOutline(core) }

func Signature(params, results []byte) string { return rewrite.Signature(params, results) }

func FunctionName(section []byte, function uint32) string {
	return rewrite.FunctionName(section, function)
}

func Read(core []byte) (*Module, error) { return rewrite.Read(core) }

func Strip(wasm []byte) (core []byte, sections map[string][]byte, err error) {
	return rewrite.Strip(wasm)
}

func Code(core []byte) [][]byte { return rewrite.Code(core) }
