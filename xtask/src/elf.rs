//! A minimal ELF parser that tells if a binary is static and stripped.

use anyhow::{Context, Result, ensure};

/// Program header type of the path to a dynamic loader.
const PT_INTERP: u32 = 3;

/// Section header type of a symbol table.
const SHT_SYMTAB: u32 = 2;

/// Returns true if the file needs a dynamic loader.
pub(crate) fn has_interpreter(file: &[u8]) -> Result<bool> {
    // The offsets of e_phoff, e_phentsize and p_type.
    Ok(entry_types(file, 32, 54, 0)?.contains(&PT_INTERP))
}

/// Returns true if the file was not stripped.
pub(crate) fn has_symbols(file: &[u8]) -> Result<bool> {
    // The offsets of e_shoff, e_shentsize and sh_type.
    Ok(entry_types(file, 40, 58, 4)?.contains(&SHT_SYMTAB))
}

/// Returns the type of each entry in a header table of a 64-bit little-endian ELF file.
fn entry_types(file: &[u8], table_at: usize, size_at: usize, type_at: usize) -> Result<Vec<u32>> {
    // Magic number, then class 2 (64 bits) and byte order 1 (little).
    ensure!(file.starts_with(b"\x7fELF\x02\x01"), "not a 64-bit little-endian ELF file");
    let table = usize::try_from(u64::from_le_bytes(field(file, table_at)?))?;
    let size = usize::from(u16::from_le_bytes(field(file, size_at)?));
    // The number of entries follows their size.
    let count = usize::from(u16::from_le_bytes(field(file, size_at + 2)?));
    let entry_type = |index: usize| {
        let at = table.checked_add(index * size + type_at).context("wrong header table")?;
        Ok(u32::from_le_bytes(field(file, at)?))
    };
    (0..count).map(entry_type).collect()
}

fn field<const N: usize>(file: &[u8], at: usize) -> Result<[u8; N]> {
    let bytes = file.get(at..).and_then(|rest| rest.first_chunk());
    bytes.copied().context("ELF file is cut off")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elf(kinds: &[u32]) -> Vec<u8> {
        let mut file = vec![0; 64];
        file[..6].copy_from_slice(b"\x7fELF\x02\x01");
        file[32] = 64;
        file[54] = 56;
        file[56] = u8::try_from(kinds.len()).unwrap();
        for kind in kinds {
            file.extend_from_slice(&kind.to_le_bytes());
            file.extend_from_slice(&[0; 52]);
        }
        file
    }

    #[test]
    fn an_interpreter_is_seen() {
        assert!(!has_interpreter(&elf(&[1, 2])).unwrap());
        assert!(has_interpreter(&elf(&[6, PT_INTERP, 1])).unwrap());
    }

    #[test]
    fn symbols_are_seen() {
        let this_test = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        assert!(has_symbols(&this_test).unwrap());
        assert!(!has_symbols(&std::fs::read("/bin/sh").unwrap()).unwrap());
    }

    #[test]
    fn other_files_are_refused() {
        assert!(has_interpreter(b"#!/bin/sh\n").is_err());
        let file = elf(&[1, 1]);
        assert!(has_interpreter(&file[..80]).is_err());
    }
}
