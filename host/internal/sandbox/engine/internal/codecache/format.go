package codecache

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
)

const magic = "WAZEVO"

// checkEntry reads an entry in the format of wazero 1.12: "WAZEVO", the version with its length, the
// number of functions, an offset for each, the code with its length, and a CRC-32C. The rest of the entry
// (source positions, catch clauses) is short, and wazero checks it itself.
func checkEntry(e Entry, whole bool) error {
	f, err := os.Open(e.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	r := bufio.NewReader(f)
	head := make([]byte, len(magic)+1)
	if _, err := io.ReadFull(r, head); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	if string(head[:len(magic)]) != magic {
		return errors.New("header: not wazero's")
	}
	// wazero itself discards entries of another version.
	if _, err := r.Discard(int(head[len(magic)])); err != nil {
		return fmt.Errorf("version: %w", err)
	}
	var count uint32
	if err := binary.Read(r, binary.LittleEndian, &count); err != nil {
		return fmt.Errorf("functions: %w", err)
	}
	if int64(count)*8 > e.size {
		return fmt.Errorf("%d functions in %d bytes", count, e.size)
	}
	offsets := make([]uint64, count+1) // the last offset is the length of the code
	if err := binary.Read(r, binary.LittleEndian, offsets); err != nil {
		return fmt.Errorf("offsets: %w", err)
	}
	size := offsets[count]
	if !slices.IsSorted(offsets) || size > uint64(e.size) {
		return errors.New("offsets out of order")
	}
	if !whole {
		return nil
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	if _, err := io.CopyN(sum, r, int64(size)); err != nil {
		return fmt.Errorf("code: %w", err)
	}
	var want uint32
	if err := binary.Read(r, binary.LittleEndian, &want); err != nil {
		return fmt.Errorf("checksum: %w", err)
	}
	if sum.Sum32() != want {
		return errors.New("checksum mismatch")
	}
	return nil
}
