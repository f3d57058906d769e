//! SASL on a data connection: `dfs.data.transfer.protection` and `dfs.encrypt.data.transfer`.
//!
//! It authenticates the gateway and protects the connection. Each request still has its block token.

use super::DataConnection;
use crate::identity::digest::{self, DigestExchange, DigestSession};
use crate::identity::key::random;
use crate::identity::{block_token, data_key};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::layer::{SaslChannel, SecurityLayer};
use crate::protocol::messages::{CipherOption, DataSaslMessage, DataSaslStatus};
use crate::protocol::{frames, now_ms};
use crate::settings::Protection;

const REALM: &str = "0";
const AES_CTR: u32 = 2;

/// The layers of both directions of a connection.
struct DataLayers {
    incoming: SecurityLayer,
    outgoing: SecurityLayer,
}

impl DataConnection<'_> {
    pub(super) async fn negotiate(&mut self) -> Result<()> {
        let identity = &self.state.identity;
        let timeout = identity.settings.header_timeout;
        let exchange = DigestExchange::new(REALM, &identity.settings.protection);
        self.has_responded = true;
        self.reader.expect(frames::message::<DataSaslMessage>, timeout).await?;
        self.writer
            .send_message(&DataSaslMessage { payload: Some(exchange.challenge()), ..DataSaslMessage::default() })
            .await?;
        let response = self.reader.expect(frames::message::<DataSaslMessage>, timeout).await?;
        if response.status() != DataSaslStatus::Success {
            let reason = response.message();
            return Err(ExceptionClass::Sasl.with(format!("the client has ended SASL: {reason:?}")));
        }
        let mut uses_data_key = false;
        let session = exchange.verify(response.payload(), |user| {
            uses_data_key = data_key::is_named_by(user);
            match uses_data_key {
                true => data_key::passwords(&identity.keys, user, now_ms()),
                false => Ok(block_token::passwords(&identity.keys, &digest::token_identifier(user)?)),
            }
        });
        match session.and_then(|session| conclude(session, &response.ciphers)) {
            Ok((reply, layers)) => {
                // This is the last message without protection.
                self.writer.send_message(&reply).await?;
                if let Some(DataLayers { incoming, outgoing }) = layers {
                    self.reader.protect(incoming);
                    self.writer.protect(outgoing);
                }
                Ok(())
            }
            Err(error) => {
                self.state.metrics.refused_logins.inc();
                // Both marks make the client fetch new credentials.
                let is_stale = error.class == ExceptionClass::InvalidToken;
                let status = if is_stale && uses_data_key { DataSaslStatus::UnknownKey } else { DataSaslStatus::Error };
                let reply = DataSaslMessage {
                    status: status.into(),
                    message: Some(error.to_string()),
                    is_token_invalid: Some(is_stale && !uses_data_key),
                    ..DataSaslMessage::default()
                };
                self.writer.send_message(&reply).await?;
                Err(error)
            }
        }
    }
}

/// Returns the last message of a successful exchange, and the layers that follow it.
fn conclude(session: DigestSession, offered: &[CipherOption]) -> Result<(DataSaslMessage, Option<DataLayers>)> {
    let channel = session.channel();
    let mut reply = DataSaslMessage { payload: Some(session.proof), ..DataSaslMessage::default() };
    let Some(SaslChannel { mut wrap, unwrap }) = channel else { return Ok((reply, None)) };
    if session.protection == Protection::Integrity {
        let layers =
            DataLayers { incoming: SecurityLayer::WrappedData(unwrap), outgoing: SecurityLayer::WrappedData(wrap) };
        return Ok((reply, Some(layers)));
    }
    if !offered.iter().any(|cipher| cipher.suite == AES_CTR) {
        let message = "3DES is not safe for data; set dfs.encrypt.data.transfer.cipher.suites=AES/CTR/NoPadding";
        return Err(ExceptionClass::Sasl.with(message));
    }
    let [in_key, in_iv, out_key, out_iv] = std::array::from_fn(|_| random::<16>());
    // Clients unwrap the keys in this order.
    let wrapped_in_key = wrap.apply(&in_key)?;
    let wrapped_out_key = wrap.apply(&out_key)?;
    reply.ciphers.push(CipherOption {
        suite: AES_CTR,
        in_key: Some(wrapped_in_key),
        in_iv: Some(in_iv.to_vec()),
        out_key: Some(wrapped_out_key),
        out_iv: Some(out_iv.to_vec()),
    });
    let layers = DataLayers {
        incoming: SecurityLayer::encrypted(in_key, in_iv),
        outgoing: SecurityLayer::encrypted(out_key, out_iv),
    };
    Ok((reply, Some(layers)))
}
