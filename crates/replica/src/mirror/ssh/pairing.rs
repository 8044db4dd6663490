//! Exchanges the nodes' SSH keys without a password.
//!
//! The first node authorizes a pairing key that both derive from the shared secret. The second logs
//! in with it, not yet knowing the host key. Each then sends its public keys with a MAC over the
//! other's nonce, so a machine in between can change nothing.

use super::client::{HOST_ALIAS, SshConnection};
use super::sshd::{PAIR, SERVE, SshdSettings, public_key};
use crate::command::ExternalProgram;
use crate::files;
use crate::mirror::error::{MirrorError, Result};
use crate::mirror::state::DURABLE;
use crate::mirror::wire::{self, Introduction, NodeKeys};
use crate::protocol::VerbEnvironment;
use crate::random::random;
use base64::Engine;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

const CLIENT_KEY: &str = "id_ed25519";
const KNOWN_HOSTS: &str = "known_hosts";
const PEER_KEYS: &str = "peer";
/// The host keys that the peer was given.
const OWN_HOST_KEYS: &str = "host_keys";
const PAIRING_KEY: &str = "pairing_key";
/// The key of the MACs, stored while an invitation is open.
const INVITATION: &str = "invitation";
const INVITATION_LIFE: Duration = Duration::from_secs(86_400);

fn file(name: &str) -> PathBuf {
    Path::new(DURABLE).join(name)
}

fn mac(key: &[u8], purpose: &str) -> Result<Hmac<Sha256>> {
    let mac = Hmac::<Sha256>::new_from_slice(key).map_err(|_| MirrorError::NoSecret)?;
    Ok(mac.chain_update(format!("systole mirror {purpose}\0")))
}

fn derive(secret: &str, purpose: &str) -> Result<Vec<u8>> {
    Ok(mac(secret.as_bytes(), purpose)?
        .finalize()
        .into_bytes()
        .to_vec())
}

/// Provides the pairing key as a file. It is a P-256 key in SEC 1 format, for which OpenSSH
/// computes the public half itself.
fn with_pairing_key<T>(secret: &str, action: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    const HEADER: &[u8] = b"\x30\x31\x02\x01\x01\x04\x20";
    const CURVE: &[u8] = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let body = base64::engine::general_purpose::STANDARD
        .encode([HEADER, &derive(secret, "login")?, CURVE].concat());
    let (path, label) = (file(PAIRING_KEY), "EC PRIVATE KEY");
    files::write(
        &path,
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"),
        0o600,
    )?;
    let result = action(&path);
    files::remove(&path)?;
    result
}

impl Introduction {
    fn digest(&self, key: &[u8], role: &str, challenge: &[u8; 32]) -> Result<Hmac<Sha256>> {
        let mut bytes = Vec::new();
        wire::send(&mut bytes, &(challenge, &self.nonce, &self.keys))
            .map_err(|_| MirrorError::Garbled)?;
        Ok(mac(key, role)?.chain_update(bytes))
    }

    /// Authenticates `keys` for the node that sent `challenge`.
    pub fn sign(
        keys: NodeKeys,
        key: &[u8],
        role: &str,
        challenge: &[u8; 32],
    ) -> Result<Introduction> {
        let mut introduction = Introduction {
            keys,
            nonce: random()?,
            mac: Vec::new(),
        };
        introduction.mac = introduction
            .digest(key, role, challenge)?
            .finalize()
            .into_bytes()
            .to_vec();
        Ok(introduction)
    }

    /// Fails unless the keys are authentic, and safe to write into OpenSSH's files.
    pub fn verify(&self, key: &[u8], role: &str, challenge: &[u8; 32]) -> Result<()> {
        self.digest(key, role, challenge)?
            .verify_slice(&self.mac)
            .map_err(|_| MirrorError::WrongSecret)?;
        if self.keys.hosts.is_empty() {
            return Err(MirrorError::NoPeerHostKey);
        }
        let is_word = |word: &str| {
            word.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"+/=-@.".contains(&byte))
        };
        let is_key = |key: &String| {
            key.split_once(' ')
                .is_some_and(|(kind, data)| is_word(kind) && is_word(data))
        };
        if is_key(&self.keys.client) && self.keys.hosts.iter().all(is_key) {
            Ok(())
        } else {
            Err(MirrorError::Garbled)
        }
    }
}

fn own_keys(sshd: &SshdSettings) -> Result<NodeKeys> {
    let path = file(CLIENT_KEY);
    if !files::exists(&path)? {
        // ssh-keygen does not write durably.
        let draft = file("draft");
        files::remove(&draft)?;
        ExternalProgram::privileged("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(&draft)
            .output()?;
        files::write(&path, files::read_text(&draft)?, 0o600)?;
        files::remove(&draft.with_extension("pub"))?;
        files::remove(&draft)?;
    }
    Ok(NodeKeys {
        client: public_key(&path)?,
        hosts: sshd.host_keys()?,
        ports: sshd.ports(),
    })
}

fn peer_keys() -> Result<Option<NodeKeys>> {
    Ok(files::read_value(&file(PEER_KEYS), |text| {
        serde_json::from_str(text).ok()
    })?)
}

/// Returns the keys for `setup`, which replaces an unreadable file by pairing again.
fn usable_peer_keys() -> Option<NodeKeys> {
    peer_keys().ok().flatten()
}

fn trust(sshd: &SshdSettings, peer: &NodeKeys, own: &NodeKeys) -> Result<()> {
    let known_hosts: Vec<_> = peer
        .hosts
        .iter()
        .map(|key| format!("{HOST_ALIAS} {key}\n"))
        .collect();
    files::write(&file(KNOWN_HOSTS), known_hosts.concat(), 0o600)?;
    files::write(&file(OWN_HOST_KEYS), own.hosts.join("\n"), 0o600)?;
    files::write(
        &file(PEER_KEYS),
        serde_json::to_vec(peer).map_err(|_| MirrorError::Garbled)?,
        0o600,
    )?;
    sshd.authorize(SERVE, Some(&peer.client))?;
    sshd.authorize(PAIR, None)?;
    Ok(files::remove(&file(INVITATION))?)
}

/// Lets the peer pair with this node, once.
pub fn invite(sshd: &SshdSettings, secret: &str) -> Result<()> {
    files::write(&file(INVITATION), derive(secret, "keys")?, 0o600)?;
    sshd.authorize(PAIR, Some(&with_pairing_key(secret, public_key)?))
}

/// Removes the pairing key of an invitation that the peer has not used in time.
pub fn withdraw_expired(environment: &VerbEnvironment) -> Result<()> {
    let invitation = file(INVITATION);
    if !files::exists(&invitation)? || files::is_newer_than(&invitation, INVITATION_LIFE) {
        return Ok(());
    }

    let sshd = SshdSettings::read(super::client::peer_addresses(environment).next())?;
    sshd.authorize(PAIR, None)?;
    Ok(files::remove(&invitation)?)
}

/// Pairs with the node that has logged in. Without an invitation, it gets no challenge.
pub fn answer(input: &mut impl Read, output: &mut impl Write) -> Result<()> {
    let lost = |_| MirrorError::Disconnected;
    let key = files::read_optional(file(INVITATION))?
        .filter(|_| files::is_newer_than(&file(INVITATION), INVITATION_LIFE));
    let challenge = random()?;
    wire::send(output, &key.as_ref().map(|_| challenge)).map_err(lost)?;
    let Some(key) = key else { return Ok(()) };
    let theirs: Introduction = wire::receive(input).map_err(lost)?;
    theirs.verify(&key, "client", &challenge)?;
    let address = std::env::var("SSH_CONNECTION")
        .ok()
        .and_then(|words| words.split(' ').next()?.parse().ok());
    let sshd = SshdSettings::read(address)?;
    let ours = Introduction::sign(own_keys(&sshd)?, &key, "server", &theirs.nonce)?;
    trust(&sshd, &theirs.keys, &ours.keys)?;
    wire::send(output, &ours).map_err(lost)
}

/// Pairs with the peer, if it has an open invitation.
pub fn request(sshd: &SshdSettings, environment: &VerbEnvironment) -> Result<()> {
    let keys = own_keys(sshd)?;
    let mut connection = with_pairing_key(&environment.secret, |pairing_key| {
        // With the usual key as well, a repeated setup causes no failed login.
        let options = [
            format!("IdentityFile={}", file(CLIENT_KEY).display()),
            format!("IdentityFile={}", pairing_key.display()),
            "StrictHostKeyChecking=no".to_owned(),
            "UserKnownHostsFile=/dev/null".to_owned(),
        ];
        SshConnection::open(
            environment,
            &usable_peer_keys()
                .map(|keys| keys.ports)
                .unwrap_or_default(),
            &options,
            "pair",
        )
    })?;
    let Some(challenge) = connection.receive()? else {
        return Ok(());
    };
    let key = derive(&environment.secret, "keys")?;
    let ours = Introduction::sign(keys, &key, "client", &challenge)?;
    connection.sender.send(&ours)?;
    let theirs: Introduction = connection.receive().map_err(|_| MirrorError::Peer {
        peer: environment.peer.clone(),
        text: connection.last_words(),
    })?;
    theirs.verify(&key, "server", &ours.nonce)?;
    trust(sshd, &theirs.keys, &ours.keys)
}

/// Logs in to the paired node. Other `ssh` processes can share the connection through `socket`.
pub fn connect(
    environment: &VerbEnvironment,
    socket: &Path,
    command: &str,
) -> Result<SshConnection> {
    let peer = peer_keys()?.ok_or_else(|| MirrorError::Denied(environment.peer.clone()))?;
    files::remove(socket)?;
    let options = [
        format!("IdentityFile={}", file(CLIENT_KEY).display()),
        format!("UserKnownHostsFile={}", file(KNOWN_HOSTS).display()),
        format!("HostKeyAlias={HOST_ALIAS}"),
        format!("ControlPath={}", socket.display()),
        "ControlMaster=yes".to_owned(),
        "StrictHostKeyChecking=yes".to_owned(),
    ];
    SshConnection::open(environment, &peer.ports, &options, command)
}

/// Puts the paired node's key back into `authorized_keys`.
pub fn restore(sshd: &SshdSettings) -> Result<()> {
    usable_peer_keys().map_or(Ok(()), |peer| sshd.authorize(SERVE, Some(&peer.client)))
}

/// Fails if this node has changed so that the paired node cannot log in.
pub fn require_intact(sshd: &SshdSettings) -> Result<()> {
    let Some(peer) = peer_keys()? else {
        return Ok(());
    };
    if !files::read_optional_text(sshd.authorized_keys())?
        .is_some_and(|text| text.contains(&peer.client))
    {
        return Err(MirrorError::KeyRemoved(sshd.authorized_keys()));
    }
    let known = files::read_text(file(OWN_HOST_KEYS))?;
    if sshd.host_keys()?.iter().any(|key| known.contains(key)) {
        Ok(())
    } else {
        Err(MirrorError::OwnHostKey)
    }
}
