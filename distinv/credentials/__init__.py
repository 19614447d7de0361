"""Credentials, which give a client such as a till limited rights instead of the cluster key.

    claims = make_claims("till-7", may="till", locations=["shop-1"])
    text = write_credential(make_credential(load_key("shop.key"), claims))

A credential states its holder's name, rights and expiry. Servers store none of this;
`distinv.wire.keyring` explains how a credential's secret is derived from the cluster key.
"""

from typing import TYPE_CHECKING

from distinv._util.lazy_exports import export_lazily

# The exports are lazy, because the CLI imports `rights` for its help and must not wait for msgspec
# to load.
if TYPE_CHECKING:
    from distinv.credentials.claims import CLAIMS_BYTES_MAX as CLAIMS_BYTES_MAX
    from distinv.credentials.claims import CREDENTIAL_PREFIX as CREDENTIAL_PREFIX
    from distinv.credentials.claims import SEEN as SEEN
    from distinv.credentials.claims import Claims as Claims
    from distinv.credentials.claims import Credential as Credential
    from distinv.credentials.claims import RevokedName as RevokedName
    from distinv.credentials.claims import bit_of as bit_of
    from distinv.credentials.claims import decode_claims as decode_claims
    from distinv.credentials.claims import encode_claims as encode_claims
    from distinv.credentials.claims import encode_revoked as encode_revoked
    from distinv.credentials.claims import is_credential as is_credential
    from distinv.credentials.claims import make_claims as make_claims
    from distinv.credentials.claims import read_credential as read_credential
    from distinv.credentials.claims import revoked_names as revoked_names
    from distinv.credentials.claims import write_credential as write_credential
    from distinv.credentials.rights import RIGHTS as RIGHTS
    from distinv.credentials.rights import SETS as SETS
else:
    _EXPORTS = {
        "distinv.credentials.claims": """
            CLAIMS_BYTES_MAX CREDENTIAL_PREFIX SEEN Claims Credential RevokedName bit_of
            decode_claims encode_claims encode_revoked is_credential make_claims read_credential
            revoked_names write_credential
        """,
        "distinv.credentials.rights": "RIGHTS SETS",
    }
    export_lazily(globals(), _EXPORTS)
