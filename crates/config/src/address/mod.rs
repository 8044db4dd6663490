//! Parses the argument of an address resource: `ip/mask/nic:label/broadcast`.

use std::net::{IpAddr, Ipv4Addr};

/// The maximum length of a Linux interface name or label (`IFNAMSIZ` minus the terminating NUL).
const NAME_MAX: usize = 15;

/// A service address as written in haresources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressSpec {
    pub ip: IpAddr,
    /// The prefix length. Defaults to that of the interface's subnet.
    pub prefix: Option<u8>,
    /// The interface, without a label. Defaults to the interface whose subnet contains the address.
    pub interface: Option<String>,
    /// The label as written: `eth0:0`, or `:0` if the interface is selected by subnet. Ignored for IPv6. See
    /// [`AddressSpec::label_on`].
    pub label: Option<String>,
    /// The broadcast address (IPv4 only). Defaults to the highest address of the subnet.
    pub broadcast: Option<Ipv4Addr>,
}

/// The reason why an address argument is invalid. Each variant contains the offending part.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("the IP address is missing")]
    Missing,
    #[error("`{0}` is not an IP address")]
    NotAnAddress(String),
    #[error(
        "`{0}` cannot be a service address: it is unspecified, loopback, multicast or broadcast. Use a free \
         unicast address"
    )]
    Unusable(IpAddr),
    #[error("invalid netmask `{0}`; use a prefix length (24) or a mask (255.255.255.0)")]
    Mask(String),
    #[error("invalid interface name `{0}`")]
    Interface(String),
    #[error("invalid broadcast address `{0}`")]
    Broadcast(String),
    #[error("unexpected argument `{0}`; use a single argument: ADDRESS/MASK/INTERFACE:LABEL/BROADCAST")]
    LeftOver(String),
}

impl AddressSpec {
    /// Parses a resource's `::`-separated arguments as Debian's IPaddr and IPaddr2 scripts do: repeated slashes count
    /// as one, and anything after the broadcast address is ignored. An IPv6 address may itself contain `::`, so the
    /// arguments are joined first.
    ///
    /// # Errors
    /// [`AddressError`] names the first part that is wrong.
    pub fn parse(arguments: &[String]) -> Result<AddressSpec, AddressError> {
        let joined = arguments.join("::");
        let (first, rest) = joined.split_once('/').unwrap_or((&joined, ""));
        let ip = ip(first, arguments)?;
        let numeric = |part: &&str| part.starts_with(|c: char| c.is_ascii_digit());
        let mut parts = rest.split('/').filter(|part| !part.is_empty()).peekable();
        // The mask is optional (`10.0.0.5//eth0`), and is recognised by its leading digit.
        let prefix = parts.next_if(numeric).map(|part| prefix(part, ip)).transpose()?;
        let (interface, label) =
            parts.next_if(|part| !numeric(part)).map_or(Ok((None, None)), |part| interface(part, prefix.is_some()))?;
        let broadcast = match parts.next() {
            // `ip addr add` uses these symbols for a derived broadcast address.
            Some("+" | "-") | None => None,
            Some(part) => Some(broadcast(part, ip)?),
        };
        Ok(AddressSpec { ip, prefix, interface, label, broadcast })
    }

    /// Returns the full label on `interface`, or `None` if there is no label or it is too long for the kernel.
    pub fn label_on(&self, interface: &str) -> Option<String> {
        let label = self.label.as_ref()?;
        let whole = if label.starts_with(':') { format!("{interface}{label}") } else { label.clone() };
        Some(whole).filter(|label| label.len() <= NAME_MAX)
    }
}

fn ip(text: &str, arguments: &[String]) -> Result<IpAddr, AddressError> {
    if text.is_empty() {
        return Err(AddressError::Missing);
    }
    let Ok(ip) = text.parse::<IpAddr>() else {
        // An extra `::` argument after a valid IPv4 address gets a more specific error.
        return match text.split_once("::") {
            Some((head, rest)) if head.parse::<Ipv4Addr>().is_ok() => Err(AddressError::LeftOver(rest.to_owned())),
            _ => Err(AddressError::NotAnAddress(arguments.join("::").split('/').next().unwrap_or_default().to_owned())),
        };
    };
    let broadcast = matches!(ip, IpAddr::V4(v4) if v4.is_broadcast());
    if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || broadcast {
        return Err(AddressError::Unusable(ip));
    }
    Ok(ip)
}

fn prefix(text: &str, ip: IpAddr) -> Result<u8, AddressError> {
    let wrong = || AddressError::Mask(text.to_owned());
    let longest = if ip.is_ipv4() { 32 } else { 128 };
    if text.bytes().all(|b| b.is_ascii_digit()) {
        return text.parse().ok().filter(|length| (1..=longest).contains(length)).ok_or_else(wrong);
    }
    let mask: Ipv4Addr = text.parse().map_err(|_| wrong())?;
    let ones = mask.to_bits().leading_ones();
    let is_contiguous = mask.to_bits().count_ones() == ones && ones > 0 && ip.is_ipv4();
    if is_contiguous { u8::try_from(ones).map_err(|_| wrong()) } else { Err(wrong()) }
}

/// Splits `eth0`, `eth0:0`, `eth0:` or `:0` into an interface and a label.
fn interface(text: &str, after_mask: bool) -> Result<(Option<String>, Option<String>), AddressError> {
    let (name, label) = text.split_once(':').unwrap_or((text, ""));
    let unlikely = |part: &str| !part.bytes().all(|b| b.is_ascii_graphic());
    if unlikely(label) || !(is_interface_name(name) || name.is_empty() && !label.is_empty()) {
        let text = text.to_owned();
        return Err(if after_mask { AddressError::Interface(text) } else { AddressError::Mask(text) });
    }
    Ok((Some(name.to_owned()).filter(|name| !name.is_empty()), (!label.is_empty()).then(|| text.to_owned())))
}

/// Returns whether Linux would accept `name` as an interface name.
pub(crate) fn is_interface_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= NAME_MAX
        && !matches!(name, "." | "..")
        && name.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b'/' | b':'))
}

fn broadcast(text: &str, ip: IpAddr) -> Result<Ipv4Addr, AddressError> {
    match text.parse() {
        Ok(address) if ip.is_ipv4() => Ok(address),
        _ => Err(AddressError::Broadcast(text.to_owned())),
    }
}

#[cfg(test)]
mod tests;
