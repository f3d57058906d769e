//! The value of the option `--bandwidth`.

use types::ByteSize;

/// The lowest bandwidth limit. Below it, the pauses between chunks would exceed the timeouts of datanodes.
const MIN_BANDWIDTH: ByteSize = ByteSize::mib(1);

pub(crate) fn parse(text: &str) -> Result<ByteSize, String> {
    let rate = text.strip_suffix("/s").unwrap_or(text).parse::<ByteSize>().map_err(|error| error.to_string())?;
    if rate < MIN_BANDWIDTH { Err(format!("the bandwidth must be at least {MIN_BANDWIDTH}")) } else { Ok(rate) }
}
