"""No message of the page names a Python call or argument, which its visitors cannot use."""

import re
from string import Formatter

import pytest
from support.web.asgi_shop import MUG
from support.web.tab import Tab

from distinv import InventoryClient, errors
from distinv.inventory.protocol.rejections import Reason
from distinv.testing import jumping_clock
from distinv.web.page.frame.language import LANGUAGES

METHODS = [name for name in dir(InventoryClient) if not name.startswith("_")]
ANY_METHOD = "|".join(METHODS)
# Many methods are ordinary verbs, which only count in backticks or as in "use adjust".
CALL = re.compile(
    "|".join(
        [
            rf"\b({'|'.join(name for name in METHODS if '_' in name)})\b",
            rf"`({ANY_METHOD})\b",
            rf"\b[Uu]se ({ANY_METHOD})( instead| to| or|[.,])",
            r"\w\(\)|\w=(True|False|None)|\bLimits\.",
        ]
    )
)
NAME = re.compile(r"[a-z]_[a-z]|`(?!distinv )\w|\b(Checkout|fulfill|amend)\b")
"""Any other identifier. A command of the command line is advice for the administrator."""
ERRORS = [
    kind
    for kind in vars(errors).values()
    if isinstance(kind, type) and issubclass(kind, errors.DistinvError)
]

every_language = pytest.mark.parametrize("language", LANGUAGES.values(), ids=LANGUAGES)


@pytest.fixture
def anyio_backend():
    return jumping_clock("asyncio")


def words_of(template):
    return " ".join(text for text, *_field in Formatter().parse(template))


def naming(templates, *patterns):
    return [text for text in templates if any(each.search(words_of(text)) for each in patterns)]


@every_language
def test_no_rejection_names_a_python_call(language):
    shown = [language.templates.get(reason.template, reason.template) for reason in Reason]
    assert naming(shown, CALL, NAME) == [], "reword these in web/page/en_rejections.toml"


@every_language
def test_no_text_of_the_page_or_the_importer_names_a_python_call(language):
    german = LANGUAGES["de"]  # Its catalogs list every text.
    texts = [language.texts.get(text, text) for text in german.texts]
    assert naming(texts, CALL, NAME) == []
    templates = [language.templates.get(text, text) for text in german.templates]
    # A file's columns have names such as `on_hand`.
    assert naming(templates, CALL) == []


def test_each_english_wording_replaces_a_template_and_keeps_its_fields():
    for template, wording in LANGUAGES["en"].templates.items():
        assert template in LANGUAGES["de"].templates
        assert not re.search("[=_`]", wording)
        assert re.findall(r"\{.*?\}", wording) == re.findall(r"\{.*?\}", template)


@pytest.mark.anyio
@every_language
async def test_default_text_of_no_error_names_a_python_call(shop, language, monkeypatch):
    tab = Tab(shop.app, accept_language=language.code)
    shown = []
    for kind in ERRORS:
        error = kind.__new__(kind)  # Some constructors need details that the page does not show.
        errors.DistinvError.__init__(error)
        vars(error).update(shortages=(), original_seq=1)

        async def fail(*_arguments, error=error, **_options):
            raise error

        monkeypatch.setattr(InventoryClient, "execute", fail)
        await tab.post(MUG, action="receive", quantity=1, location="main", key=kind.__name__)
        shown.append(re.search('id="problem" class="notice bad">(.*?)</p>', tab.html)[1])
    assert naming(shown, CALL, NAME) == []


@pytest.mark.anyio
async def test_missing_location_is_explained_without_put_location(shop):
    tab = Tab(shop.app)
    await tab.post("/ui/stocktakes", location="attic", key="1")
    assert "There is no location 'attic'. Create it first." in tab.text
