//! The start of an RPC connection, which establishes the user of all its calls.

use prost::Message;

use crate::identity::digest::DigestExchange;
use crate::identity::kerberos::Kerberos;
use crate::identity::{Authenticator, Endpoints, Login};
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::frames::{self, RPC_VERSION};
use crate::protocol::messages::{
    ConnectionContext, ReplyHeader, ReplyStatus, SaslMessage, SaslMethod, SaslState, Token,
};
use crate::protocol::reader::{FrameReader, FrameWriter};

const CONTEXT_CALL: i32 = -3;
const SASL_CALL: i32 = -33;
const TOKEN_REALM: &str = "default";
/// The offer of RFC 4752: no integrity or privacy, and therefore no buffer.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

pub(super) async fn run(
    identity: &Authenticator,
    endpoints: &Endpoints,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
) -> Result<Login> {
    let mut handshake = RpcHandshake { identity, reader, writer };
    let has_sasl = handshake.reader.expect(frames::rpc_preamble, identity.settings.header_timeout).await?;
    let proven = if has_sasl { handshake.sasl().await? } else { None };
    let claimed = handshake.receive::<ConnectionContext>(CONTEXT_CALL).await?.user.unwrap_or_default();
    let login = match proven {
        Some(login) => login,
        None => identity.names().simple(endpoints, claimed.real.as_deref().unwrap_or(claimed.effective())).await?,
    };
    match claimed.effective.filter(|name| !name.is_empty()) {
        Some(effective) => identity.names().act_for(login, &effective).await,
        None => Ok(login),
    }
}

struct RpcHandshake<'a> {
    identity: &'a Authenticator,
    reader: &'a mut FrameReader,
    writer: &'a mut FrameWriter,
}

impl RpcHandshake<'_> {
    async fn receive<M: Message + Default>(&mut self, call: i32) -> Result<M> {
        let (header, rest) = self.reader.expect(frames::rpc_call, self.identity.settings.header_timeout).await?;
        if header.call != call {
            return Err(ExceptionClass::Protocol
                .with(format!("expected call {call} in the handshake, but received {}", header.call)));
        }
        Ok(M::decode_length_delimited(rest)?)
    }

    async fn send(&mut self, state: SaslState, token: Option<Vec<u8>>, methods: Vec<SaslMethod>) -> Result<()> {
        let status = ReplyStatus::Success.into();
        let version = Some(RPC_VERSION.into());
        let header =
            ReplyHeader { call: SASL_CALL as u32, status, version, client: Some(Vec::new()), ..ReplyHeader::default() };
        let message = SaslMessage { state: state.into(), token, methods }.encode_length_delimited_to_vec();
        self.writer.send(&frames::rpc_reply(&header, &message)[..]).await
    }

    async fn challenge(&mut self, token: Vec<u8>) -> Result<Vec<u8>> {
        self.send(SaslState::Challenge, Some(token), Vec::new()).await?;
        Ok(self.receive::<SaslMessage>(SASL_CALL).await?.token.unwrap_or_default())
    }

    /// Returns the proven user, or none if the connection continues with SIMPLE.
    async fn sasl(&mut self) -> Result<Option<Login>> {
        self.receive::<SaslMessage>(SASL_CALL).await?;
        let identity = self.identity;
        let Some(kerberos) = &identity.kerberos else {
            return self.send(SaslState::Success, None, Vec::new()).await.map(|()| None);
        };
        let digest = DigestExchange::new(TOKEN_REALM);
        let method = |method: &str, mechanism: &str, service: &str, host: &str, challenge| SaslMethod {
            method: method.to_owned(),
            mechanism: mechanism.to_owned(),
            service: Some(service.to_owned()),
            host: Some(host.to_owned()),
            challenge,
        };
        let offer = vec![
            method("TOKEN", "DIGEST-MD5", "", TOKEN_REALM, Some(digest.challenge())),
            method("KERBEROS", "GSSAPI", &kerberos.service, &kerberos.host, None),
        ];
        self.send(SaslState::Negotiate, None, offer).await?;
        let choice: SaslMessage = self.receive(SASL_CALL).await?;
        let (login, proof) = match choice.methods.first().map(|method| method.method.as_str()) {
            Some("KERBEROS") => (self.gssapi(kerberos, choice.token()).await?, None),
            Some("TOKEN") => {
                let (identifier, proof) =
                    digest.verify(choice.token(), |identifier| identity.token_password(identifier).to_vec())?;
                let token =
                    Token { password: identity.token_password(&identifier).to_vec(), identifier, ..Token::default() };
                (identity.log_in_with_token(&token).await?, Some(proof))
            }
            _ => return Err(ExceptionClass::AccessControl.with("Client cannot authenticate via:[TOKEN, KERBEROS]")),
        };
        self.send(SaslState::Success, proof, Vec::new()).await.map(|()| Some(login))
    }

    async fn gssapi(&mut self, kerberos: &Kerberos, ticket: &[u8]) -> Result<Login> {
        let (login, reply, mut context) = tokio::task::block_in_place(|| kerberos.accept(ticket))?;
        if !reply.is_empty() {
            self.challenge(reply).await?;
        }
        let choice = self.challenge(context.wrap(&NO_SECURITY_LAYER)?).await?;
        if context.verify(&choice)?.first() != NO_SECURITY_LAYER.first() {
            return Err(ExceptionClass::Sasl
                .with("hadoop.rpc.protection integrity and privacy are not supported; use authentication"));
        }
        Ok(login)
    }
}
