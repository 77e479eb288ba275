package bulk

import (
	"errors"
	"slices"

	// Journals depend on the compressed bytes. go.mod fixes this package's version, but not that of Go's own.
	"github.com/klauspost/compress/flate"
)

const deflaterSize = 1 << 20

// deflate compresses a part of a stream. The guest passes the bytes before it, so the host keeps nothing.
func deflate(w *Worker, a []arg, body []byte) ([]byte, error) {
	level, windowBits, last, before := a[0].n, a[1].n, a[2].n == 1, a[3].bytes
	if windowBits < 8 || windowBits > 15 {
		return nil, errors.New("the window must have 8 to 15 bits")
	}
	err := w.reserve(deflaterSize)
	if err != nil {
		return nil, err
	}
	out := &output{w: w}
	var packer *flate.Writer
	if windowBits < 15 && level > 0 {
		packer, err = flate.NewWriterWindow(out, 1<<windowBits)
	} else {
		packer, err = flate.NewWriterDict(out, level, before)
	}
	if err != nil {
		return nil, err
	}
	for p := range slices.Chunk(body, 16<<10) { // less than a piece, since high levels are slow
		if _, err := packer.Write(p); err != nil {
			return nil, err
		}
		w.run.Yield()
	}
	if last {
		err = packer.Close()
	} else {
		err = packer.Flush()
	}
	return out.bytes, err
}
