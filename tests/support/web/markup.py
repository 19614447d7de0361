"""Reads texts, tables and links from the HTML of the live page."""

import re
from html import unescape


def text_of(html, between_tags=" "):
    return " ".join(unescape(re.sub("(?s)<.*?>", between_tags, html)).split())


def cells(html, section):
    """Return the texts in each row of the table in a section."""
    table = html.partition(f'id="{section}"')[2].partition("</table>")[0]
    rows = [re.findall(r"(?s)<t[hd]\b.*?>(.*?)</t[hd]>", row) for row in table.split("<tr")[1:]]
    return [[" ".join(re.sub("<.*?>", "", cell).split()) for cell in row] for row in rows]


def keys(html):
    return re.findall(r'<(?:tr|li) data-key="(.*?)"', html.partition('id="cluster"')[0])


def link(html, rel):
    found = re.search(f'href="([^"]*)" rel="{rel}"', html)
    return found and unescape(found[1])
