"""The former path of `distinv.checkout`."""

from distinv.api.checkout.statements import __getattr__ as __getattr__
