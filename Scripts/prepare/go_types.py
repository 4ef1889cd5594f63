"""What a Go program knows of its own types, for Scripts/prepare/generate-schema.

Programs carry their structs for reflection: fields with their tags and types. What a Kubernetes object looks like as
JSON depends on them alone where the published schema is silent: whether a field is a pointer.

Source: Go's package internal/abi (types.go), whose layout on 64-bit machines this is.
"""

import re
import struct

BOOL, INTS, FLOATS, POINTER, SLICE, STRING, STRUCT = 1, range(2, 12), range(13, 15), 22, 23, 24, 25
WITH_ZERO = {BOOL, STRING, SLICE, *INTS, *FLOATS}
# Sizes of what precedes: in the description of a type, of a struct, and of a struct's field.
TYPE, STRUCT_TYPE, FIELD = 48, 80, 24
RELATIVE_RELOCATION = 8
# The offset of `types` in runtime.moduledata, which has its own section in newer programs.
MODULE_TYPES = 296
# How the description of a pointer type begins: two sizes, hash and flags, two alignments, the kind. Newer programs
# have no index of their types.
POINTER_TYPE = re.compile(rb"\x08\0{7}\x08\0{7}.{5}\x08\x08[\x16\x36]", re.S)


class GoProgram:
    """An executable in ELF's form."""

    def __init__(self, data):
        self.data = data
        (headers,) = struct.unpack_from("<Q", data, 0x28)
        size, count, names = struct.unpack_from("<HHH", data, 0x3A)
        self.sections = [struct.unpack_from("<IIQQQQ", data, headers + index * size) for index in range(count)]
        texts = self.sections[names][4]
        by_name = {data[texts + s[0]:data.index(b"\0", texts + s[0])].decode(): s for s in self.sections}
        if ".go.module" in by_name:
            if ".rela.dyn" in by_name:
                self.relocate(*by_name[".rela.dyn"][4:6])
            self.base = self.number("<Q", by_name[".go.module"][4] + MODULE_TYPES)
            return
        is_movable = ".data.rel.ro.typelink" in by_name
        # Offsets of types and names count from here.
        self.base = by_name[".data.rel.ro" if is_movable else ".rodata"][3]
        if is_movable:
            self.relocate(*by_name[".rela"][4:6])

    def relocate(self, start, size):
        """Fills in the pointers that a position-independent program leaves to its loader."""
        table, self.data = self.data[start:start + size], bytearray(self.data)
        for address, kind, target in struct.iter_unpack("<QQQ", table):
            if kind == RELATIVE_RELOCATION:
                struct.pack_into("<Q", self.data, self.place(address), target)

    def place(self, address):
        """Where in the file an address lies."""
        for _, kind, _, start, offset, size in self.sections:
            if start and kind != 8 and start <= address < start + size:
                return address - start + offset
        raise ValueError(f"nothing lies at {address:#x}")

    def number(self, form, place):
        return struct.unpack_from(form, self.data, place)[0]

    def kind(self, address):
        return self.data[self.place(address) + 23] & 31

    def name(self, address):
        """A name and the tag that may come with it."""
        place = self.place(address)
        has_tag = self.data[place] & 2
        place += 1
        texts = []
        for _ in range(2 if has_tag else 1):
            length = shift = 0
            while True:
                byte = self.data[place]
                place += 1
                length |= (byte & 0x7F) << shift
                shift += 7
                if byte < 0x80:
                    break
            texts.append(self.data[place:place + length].decode(errors="replace"))
            place += length
        return texts[0], texts[1] if has_tag else ""

    def structs(self):
        """(package, name, address) of each named struct that something points to."""
        for pointer in POINTER_TYPE.finditer(self.data, self.place(self.base)):
            address = self.number("<Q", pointer.start() + TYPE)
            own = self.place(address)
            # The package is told behind the struct, if the type has a name.
            if self.kind(address) == STRUCT and self.data[own + 20] & 1:
                package, _ = self.name(self.base + self.number("<i", own + STRUCT_TYPE))
                name, _ = self.name(self.base + self.number("<i", own + 40))
                yield package, name.rpartition(".")[2], address

    def fields(self, address):
        """(name in JSON, whether its zero is left out there) of each field, embedded ones included."""
        return ((name, is_omitted) for name, is_omitted, _ in self.numbered_fields(address))

    def numbered_fields(self, address, way=()):
        """As `fields`, with each field's number in protobuf after those of the structs that embed it."""
        own = self.place(address)
        first, count = self.number("<Q", own + 56), self.number("<Q", own + 64)
        for index in range(count):
            field = self.place(first) + index * FIELD
            _, tag = self.name(self.number("<Q", field))
            kind = self.number("<Q", field + 8)
            wanted = re.search(r'json:"([^"]*)"', tag)
            if not wanted:
                continue
            name, *options = wanted[1].split(",")
            number = re.search(r'protobuf:"\w+,(\d+)', tag)
            numbers = (*way, number[1] if number else None)
            if name:
                yield name, "omitempty" in options and self.kind(kind) in WITH_ZERO, numbers
            elif self.kind(kind) == STRUCT:
                yield from self.numbered_fields(kind, numbers)
