//! Transcodes a text file to UTF-8. A byte order mark decides, then valid UTF-8, then the
//! configured encoding; only then is a code page guessed, with a warning. No byte is ever replaced.

use crate::cell::truncated;
use crate::error::DataError;
use crate::source::data_file::DataFile;
use crate::source::input::{Input, read_error};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::io::{self, BufRead, Read, Write};
use tempfile::NamedTempFile;

const BUFFER_BYTES: usize = 1 << 16;

/// How much non-ASCII text a guess is based on.
const SAMPLE_BYTES: usize = 1 << 17;

/// The Windows code pages, the most common first.
const CODE_PAGES: [&str; 14] = [
    "cp1252", "cp1250", "cp1251", "cp1253", "cp1254", "cp1257", "cp1255", "cp1256", "cp874",
    "cp1258", "cp932", "cp936", "cp950", "cp949",
];

/// Whether `name` is an encoding, by its WHATWG label or its name in Python.
pub fn is_encoding(name: &str) -> bool {
    encoding_named(name).is_some()
}

fn encoding_named(name: &str) -> Option<&'static Encoding> {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let label = match &*name.replace('-', "") {
        "utf8sig" => "utf-8",
        "utf16" | "utf16le" => "utf-16le",
        "utf16be" => "utf-16be",
        "latin1" | "ansi" => "windows-1252",
        "macroman" => "macintosh",
        "cp874" => "windows-874",
        "cp932" => "shift_jis",
        "cp936" => "gbk",
        "cp949" => "euc-kr",
        "cp950" => "big5",
        _ => &name,
    };
    Encoding::for_label_no_replacement(label.as_bytes())
}

/// `file`, to be read as UTF-8. `expected` is text that it probably holds, which guides a guess.
pub(crate) fn to_utf8(
    mut file: DataFile,
    configured: Option<&str>,
    expected: &[&str],
) -> Result<DataFile, DataError> {
    let Input { compression, mut bytes } = Input::open(&file)?;
    let name = file.name.clone();
    let failed = |error| read_error(&name, compression, error);
    let unknown = |label| DataError::Key {
        key: "encoding",
        problem: format!("{label:?}: expected an encoding such as \"windows-1252\""),
    };
    let configured =
        configured.map(|label| encoding_named(label).ok_or_else(|| unknown(label))).transpose()?;
    let start = bytes.fill_buf().map_err(failed)?;
    // UTF-16 has a zero byte in every line break.
    let marked = by_first_bytes(start);
    let configured = configured
        .filter(|encoding| ![UTF_16LE, UTF_16BE].contains(encoding) || start.contains(&0));
    let mut encoding =
        marked.or(configured.filter(|encoding| !encoding.is_ascii_compatible())).unwrap_or(UTF_8);
    let invalid = |line, encoding: &'static Encoding| DataError::Encoding {
        path: name.to_string(),
        line,
        encoding: encoding.name(),
    };
    if encoding == UTF_8 {
        let Some(line) = transcode(bytes, UTF_8, &mut io::sink()).map_err(failed)? else {
            return Ok(file);
        };
        encoding = match configured {
            _ if marked.is_some() => return Err(invalid(line, UTF_8)),
            Some(configured) => {
                if configured != UTF_8
                    && sample(Input::open(&file)?.bytes).map_err(failed)?.is_none()
                {
                    file.warnings.push(format!(
                        "{name} has lines in UTF-8, which {} garbles; correct line {line} and the others that are not UTF-8",
                        configured.name()
                    ));
                }
                configured
            }
            None => {
                let sample = sample(Input::open(&file)?.bytes)
                    .map_err(failed)?
                    .ok_or_else(|| invalid(line, UTF_8))?;
                let guess = guess(&sample, expected);
                let text = guess.decode_without_bom_handling(&sample).0;
                let example = text
                    .split([',', ';', '\t', '"', '\r', '\n'])
                    .find(|cell| !cell.is_ascii())
                    .unwrap_or_default();
                file.warnings.push(format!(
                    "{name} is not UTF-8 and is read as {}, which gives {:?}; if that is garbled, set data.encoding (predict: --encoding)",
                    guess.name(), truncated(example)
                ));
                guess
            }
        };
    }
    let mut copy = NamedTempFile::new().map_err(failed)?;
    match transcode(Input::open(&file)?.bytes, encoding, &mut copy).map_err(failed)? {
        Some(line) => Err(invalid(line, encoding)),
        None => Ok(file.with_content(copy)),
    }
}

/// By a byte order mark, or by the zero bytes of ASCII in UTF-16.
fn by_first_bytes(start: &[u8]) -> Option<&'static Encoding> {
    match start {
        [1..=255, 0, 1..=255, 0, ..] => Some(UTF_16LE),
        [0, 1..=255, 0, 1..=255, ..] => Some(UTF_16BE),
        _ => Encoding::for_bom(start).map(|(encoding, _)| encoding),
    }
}

/// Writes UTF-8 up to the first malformed byte, and returns its line.
fn transcode(
    mut bytes: impl BufRead,
    encoding: &'static Encoding,
    out: &mut impl Write,
) -> io::Result<Option<u64>> {
    let mut decoder = encoding.new_decoder_with_bom_removal();
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut line = 1;
    loop {
        let input = bytes.fill_buf()?;
        let is_last = input.is_empty();
        let (result, read, written) =
            decoder.decode_to_utf8_without_replacement(input, &mut buffer, is_last);
        bytes.consume(read);
        line += memchr::memchr_iter(b'\n', &buffer[..written]).count() as u64;
        out.write_all(&buffer[..written])?;
        match result {
            DecoderResult::Malformed(..) => return Ok(Some(line)),
            DecoderResult::InputEmpty if is_last => return Ok(None),
            _ => {}
        }
    }
}

/// The first non-ASCII lines; `None` for binary data, and for UTF-8 mixed with something else.
fn sample(mut bytes: impl BufRead) -> io::Result<Option<Vec<u8>>> {
    let mut sample = Vec::new();
    let mut line = Vec::new();
    let mut lines = 0;
    let mut valid = 0;
    while sample.len() < SAMPLE_BYTES
        && bytes.by_ref().take(SAMPLE_BYTES as u64).read_until(b'\n', &mut line)? > 0
    {
        if !line.is_ascii() {
            lines += 1;
            valid += usize::from(str::from_utf8(&line).is_ok());
            sample.extend(&line);
        }
        line.clear();
    }
    // Double-byte encodings are valid UTF-8 by chance now and then; single-byte ones hardly ever.
    let is_mixed = 2 * valid >= lines || valid > 0 && guess(&sample, &[]).is_single_byte();
    Ok((!sample.contains(&0) && !is_mixed).then_some(sample))
}

fn guess(sample: &[u8], expected: &[&str]) -> &'static Encoding {
    let expected: Vec<&str> =
        expected.iter().copied().filter(|text| !text.is_ascii()).take(1000).collect();
    let matches = |encoding: &&'static Encoding| {
        let text = encoding.decode_without_bom_handling(sample).0;
        expected.iter().filter(|fragment| text.contains(**fragment)).count()
    };
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(sample, false);
    let detected = detector.guess(None, Utf8Detection::Deny);
    // On a tie, the last wins.
    CODE_PAGES
        .into_iter()
        .rev()
        .filter_map(encoding_named)
        .chain([detected])
        .max_by_key(matches)
        .unwrap_or(detected)
}
