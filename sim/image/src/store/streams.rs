//! Readers that decompress and bound a tar archive.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::{about, refuse};

/// The most bytes before the contents of an entry. The tar reader holds them in memory.
pub(super) const HEADER_BYTES_MAX: u64 = 1 << 20;

const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

pub(super) fn is_compressed(head: &[u8]) -> bool {
    head.starts_with(GZIP) || head.starts_with(ZSTD)
}

/// The first bytes decide, since archives have no media types, and registries have wrong ones.
pub(super) fn decompressed<'a>(packed: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut packed = BufReader::with_capacity(1 << 16, packed);
    Ok(match packed.fill_buf()? {
        head if head.starts_with(GZIP) => Box::new(flate2::bufread::MultiGzDecoder::new(packed)),
        head if head.starts_with(ZSTD) => Box::new(Zstd(packed, FrameDecoder::new())),
        _ => Box::new(packed),
    })
}

/// Fails when the bytes in the cell are used up.
pub(super) struct Bounded<'a, R>(pub(super) R, pub(super) &'a Cell<u64>);

impl<R: Read> Read for Bounded<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let len = self.0.read(bytes)?;
        let Some(left) = self.1.get().checked_sub(len as u64) else {
            return refuse("a header exceeds the limit of 1 MiB");
        };
        self.1.set(left);
        Ok(len)
    }
}

impl<R: Seek> Seek for Bounded<'_, R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

/// Reads all frames. The library's reader ends after one, and `zstd:chunked` has many.
struct Zstd<R>(R, FrameDecoder);

impl<R: BufRead> Read for Zstd<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let Self(source, frame) = self;
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                frame
                    .decode_blocks(&mut *source, BlockDecodingStrategy::UptoBlocks(1))
                    .map_err(about("zstd"))?;
            } else if source.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                match frame.reset(&mut *source) {
                    Err(FrameDecoderError::ReadFrameHeaderError(
                        ReadFrameHeaderError::SkipFrame { length, .. },
                    )) => {
                        io::copy(&mut source.take(length.into()), &mut io::sink())?;
                    }
                    other => other.map_err(about("zstd"))?,
                }
            }
        }
        frame.read(bytes)
    }
}
